/** The commands that make a full store writable again. */
import { platform } from 'node:os';
import type { Globals } from './globals.ts';
import { commandOf } from './hint-command.ts';
import type { Io } from './io.ts';
import type { ByteString } from './text/bytes.ts';

/** Returns the hint for a full store. Its commands address `target`, and look up the revision if it is unknown. */
export function noSpaceHint(target: Partial<Globals>, env: Io['env'] = {}, revision?: number): ByteString {
  const kvctl = commandOf(target, env);
  const quota = target.dataDir
    ? 'restart the application with a higher tuning.quotaBackendBytes'
    : 'restart the members with a higher --quota-backend-bytes';
  const prevention = target.dataDir ? '' : 'To compact automatically, start kvd with --auto-compaction-on-nospace.\n';
  const login = target.user || target.cert || target.authJwtToken ? ', as a user with the root role' : '';
  const lookup = `  ${kvctl} get anything -w json              # note "revision" in the header\n`;
  const retry = revision === undefined ? 'revision.\n' : `revision:\n${lookup}`;
  return `Hint: the store has reached its quota. To discard its history and resume writes, run${login}:
${revision === undefined ? lookup : ''}  ${kvctl} compaction ${revision ?? '<revision>'} --physical
  ${defragmentStep(kvctl, target)}
  ${kvctl} alarm disarm
If that revision has already been compacted, continue with the next command.
If the store is still full, delete keys, and run these commands again with the new ${retry}Or ${quota}, and disarm the alarm.
${prevention}`;
}

/** A member on Windows can be defragmented only while it is stopped. One behind an endpoint may run elsewhere. */
function defragmentStep(kvctl: ByteString, { dataDir }: Partial<Globals>): ByteString {
  const online = `${kvctl} ${dataDir ? 'defrag' : 'defrag --cluster'}`;
  if (platform() !== 'win32') return online;
  return dataDir
    ? `kvctl defrag --data-dir "${dataDir}"    # while the application is stopped; then restart it`
    : `${online}    # for a member on Windows, stop it and run: kvctl defrag --data-dir <directory>`;
}
