export { AlarmStore } from './alarm-store.ts';
export {
  defaultQuotaBytes,
  leaseGrantCost,
  putCost,
  Quota,
  QuotaOnDisk,
  type QuotaOptions,
  type QuotaPressure,
  SpaceLimit,
  txnCost,
} from './backend-quota.ts';
export { type DiskBudget, type DiskUsage, diskBudgetOf, unlimitedDiskBudget } from './disk-budget.ts';
export { excessOf, type History, type HistoryLimit, multipleOf } from './history-limit.ts';
