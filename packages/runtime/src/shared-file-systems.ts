/**
 * Detects NFS and other shared file systems, where socket files cannot lock out processes on other
 * hosts. Sandboxes with their own kernel (virtual machines, gVisor, Kata) behave like other hosts,
 * but are not detected.
 */
import { statfs } from 'node:fs/promises';

/** File system names by statfs(2) type. */
const sharedTypes: ReadonlyMap<number, string> = new Map([
  [0x6969, 'nfs'],
  [0x517b, 'smb'],
  [0xfe534d42, 'smb'],
  [0xff534d42, 'cifs'],
  [0x00c36400, 'ceph'],
  [0x5346414f, 'afs'],
  [0x01021997, '9p'],
  [0x0bd00bd0, 'lustre'],
  [0x01161970, 'gfs2'],
  [0x7461636f, 'ocfs2'],
  [0x47504653, 'gpfs'],
  [0x65735546, 'fuse'],
]);

/** Returns the name of the file system at `path` if other hosts may have it mounted too. */
export async function sharedFileSystem(path: string): Promise<string | undefined> {
  const { type } = await statfs(path);
  return sharedTypes.get(type);
}
