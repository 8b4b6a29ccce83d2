/** The health of a process that serves calls whether or not it runs a voter. */
export interface ReplicaHealth {
  /** Whether its own member serves its calls. */
  isVoter(): boolean;
  /** Whether the leader confirmed its last report. */
  hasLeader(): boolean;
  /** Performs a quorum read as the application would. Rejects until the replica has opened. */
  read(): Promise<void>;
}
