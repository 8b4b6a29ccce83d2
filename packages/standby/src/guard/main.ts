/**
 * The entry point of the guard process. To start quickly, it imports only Node.js, `base` and
 * this directory.
 */
import { fileURLToPath } from 'node:url';
import { preserveOutputPipes } from '@quorate/base/node';
import { Guard } from './guard.ts';
import { realSystem } from './operating-system.ts';

// Without a handler, this signal makes Node.js open a debugger.
process.on('SIGUSR1', () => {});
preserveOutputPipes();
new Guard(realSystem, fileURLToPath(new URL('./reaper-main.js', import.meta.url))).start();
