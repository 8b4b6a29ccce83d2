export { AuthStore, type AuthStoreOptions } from './auth-store.ts';
export {
  type AuthChange,
  type AuthRequests,
  type AuthTables,
  authRequestNames,
  changeOf,
  nameBytesMax,
  noChange,
} from './changes.ts';
export { type Action, type AuthView, anonymous, type Caller, decide, type KeyRange, type Subjects } from './decide.ts';
export { type Rights, rootName } from './rights.ts';
