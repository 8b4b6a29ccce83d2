/** The etcd versions that a member reports. */

/** The etcd version that quorate emulates. Clients and Kubernetes use it to detect features. */
export const etcdVersion = '3.7.4';
/** Storage schema version in etcd's numbering. */
export const storageVersion = '3.7.0';
/**
 * The version that older kvd releases and etcd 3.6 also support. Backups use its schema, and the
 * cluster reports it until the leader has confirmed that all members are newer.
 */
export const commonVersion = '3.6.0';
