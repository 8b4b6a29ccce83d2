/** The status code of standby groups for the dashboard. It uses no Node.js API at run time. */
export { GroupKeys, groupIn, groupsPrefix } from './keys.ts';
export { type GroupState, overviewOf, type StandbyGroupSummary } from './overview.ts';
export { type NeighborRole, neighborsIn } from './placement.ts';
export { type StandbyCondition, type StandbyMemberStatus, statusOf } from './status.ts';
export { GroupView } from './view.ts';
