/** Names of settings and commands in startup errors. They differ between kvd and the library. */

export interface SettingNames {
  /** The product name that precedes a version number. */
  readonly program: string;
  /** The word for the settings as a whole, such as "flags". */
  readonly settings: string;
  readonly name: string;
  readonly dataDir: string;
  readonly initialCluster: string;
  readonly initialClusterToken: string;
  /** The setting and value that join a running cluster. */
  readonly existingState: string;
  readonly join: string;
  readonly rejoinAfterDataLoss: string;
  readonly memberList: string;
  readonly memberAdd: string;
  /** Returns the commands that remove a member and add a new one. */
  replaceMember(id: string): string;
  /** Returns the command that adds a learner. */
  addLearner(name: string, peerUrls: readonly string[]): string;
}

export const kvdSettingNames: SettingNames = {
  program: 'kvd',
  settings: 'flags',
  name: '--name',
  dataDir: '--data-dir',
  initialCluster: '--initial-cluster',
  initialClusterToken: '--initial-cluster-token',
  existingState: '--initial-cluster-state=existing',
  join: '--join',
  // Names both forms, because flags are ignored when a config file is given.
  rejoinAfterDataLoss: '--rejoin-after-data-loss (in a config file: "rejoin-after-data-loss: true")',
  memberList: '"kvctl member list"',
  memberAdd: '"kvctl member add"',
  replaceMember: (id) => `"kvctl member remove ${id}", "kvctl member add"`,
  addLearner: (name, peerUrls) => `kvctl member add ${name} --learner --peer-urls=${peerUrls.join()}`,
};

/** Returns the names that a runtime supplies, or those of kvd. */
export function settingNamesOf(runtime: { readonly settingNames?: SettingNames }): SettingNames {
  return runtime.settingNames ?? kvdSettingNames;
}
