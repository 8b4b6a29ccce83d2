export type { Queued } from './deadline-heap.ts';
export { deadlineOf, expiredTtlOf, idWithDeadline, ordinaryTtl, serialCount } from './deadline-ids.ts';
export { Lessor, type LessorOptions } from './lessor.ts';
export { leaseTtlMax, minimumTtl, type Renewal } from './rules.ts';
