/** The etcd versions that a member reports. */

/** The etcd version that quorate emulates. Clients and Kubernetes use it to detect features. */
export const etcdVersion = '3.7.4';
/** Storage schema version in etcd's numbering. */
export const storageVersion = '3.7.0';
/**
 * The version whose schema backups use, so that etcd 3.6 restores them. It is also the cluster
 * version in stores of releases before 0.5.0.
 */
export const commonVersion = '3.6.0';
