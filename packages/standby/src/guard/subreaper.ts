/** The system calls with which a Linux process adopts and reaps its orphaned descendants. */
import { libcFunction } from '@quorate/base/libc';

export interface Subreaper {
  /**
   * Reaps the children that have exited, and returns whether any child remains. It leaves `spawned`
   * to libuv, which would otherwise never report that exit. Call it again after the report.
   */
  reap(spawned: number | undefined): boolean;
  /** Starts a new session, unless this process already leads one. */
  leaveSession(): void;
}

const prSetChildSubreaper = 36;
const pAll = 0;
const wNoHang = 1;
const wExited = 4;
const wNoWait = 0x1000000;
/** Index of `si_pid` in `siginfo_t`. It follows three ints, and is aligned like a pointer. */
const pidIndex = process.arch === 'arm' || process.arch === 'ia32' ? 3 : 4;

/** Rejects if koffi cannot be loaded, or if the kernel has no subreapers. */
export async function becomeSubreaper(): Promise<Subreaper> {
  const prctl = await libcFunction('int prctl(int, ...)');
  const waitid = await libcFunction('int waitid(int, int, void *, int)', ['ECHILD']);
  const setsid = await libcFunction('int setsid()', ['EPERM']);
  prctl(prSetChildSubreaper, ...[1, 0, 0, 0].flatMap((value) => ['unsigned long', value]));
  const waitpid = await libcFunction('int waitpid(int, void *, int)');
  const info = new Int32Array(32);
  const infoBytes = Buffer.from(info.buffer);
  const reap = (spawned: number | undefined): boolean => {
    while (waitid(pAll, 0, infoBytes.fill(0), wExited | wNoHang | wNoWait) === 0) {
      const pid = info[pidIndex]!;
      if (pid === 0 || pid === spawned) return true;
      waitpid(pid, infoBytes, wNoHang);
    }
    return false;
  };
  return { reap, leaveSession: () => void setsid() };
}
