/** Prepares a vitest worker that runs the simulator. */
import { tuneSimulatorHeap } from './simulator-heap.ts';

tuneSimulatorHeap();
