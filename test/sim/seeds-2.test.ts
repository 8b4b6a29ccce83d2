/** Runs the second half of the simulator seeds. */
import { describeSeeds } from '../support/seeds.ts';

describeSeeds(1, 2);
