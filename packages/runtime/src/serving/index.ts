export { type HostUrl, isSecure } from './host-url.ts';
export { type HttpAccess, hostsProblem, originsProblem } from './http/access.ts';
export { MemberServer, type ServingConfig } from './member-server.ts';
