/** An in-memory cluster for testing packages that use the client. Not published. */

export { collectGarbage } from './collect-garbage.ts';
export { FakeNetwork, type FakeStream } from './fake-network.ts';
export { type Fault, MiniCluster } from './mini-cluster.ts';
export { addPrefixReader, checkValuesModel, modelTxnOps } from './values-model.ts';
export { VirtualClock } from './virtual-clock.ts';
export { warningsOf } from './warnings.ts';
