/** The etcd versions that a member reports. */

/** The etcd whose behaviour this follows: clients and Kubernetes read features off it. */
export const etcdVersion = '3.7.4';
/** Version of the stored schema, as etcd counts it. */
export const storageVersion = '3.7.0';
/**
 * What earlier versions of kvd and etcd 3.6 understand, too: backups have its schema, and a cluster
 * runs as it until the leader knows that all members are newer.
 */
export const commonVersion = '3.6.0';
