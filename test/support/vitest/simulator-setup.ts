/** Prepares a vitest worker that runs the simulator. */
import { tuneSimulatorHeap } from '../simulator/simulator-heap.ts';

tuneSimulatorHeap();
