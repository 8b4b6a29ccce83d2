/**
 * Preloaded into a server with --import. One IPC message starts the CPU profiler on the main
 * thread, and the next stops it and returns the profile.
 */
import { Session } from 'node:inspector/promises';

/** Sampling interval of the profiler. */
const intervalMicros = 200;

const session = new Session();
session.connect();
let isSampling = false;

async function startOrStop(): Promise<void> {
  if (isSampling) {
    const { profile } = await session.post('Profiler.stop');
    process.send?.(profile);
  } else {
    await session.post('Profiler.enable');
    await session.post('Profiler.setSamplingInterval', { interval: intervalMicros });
    await session.post('Profiler.start');
    process.send?.({});
  }
  isSampling = !isSampling;
}

process.on('message', () => void startOrStop());
// The IPC channel must not keep the server alive.
process.channel?.unref();
