/** Runs the first half of the simulator seeds. */
import { describeSeeds } from '../support/seeds.ts';

describeSeeds(0, 2);
