/**
 * The entry point of the guard process. To start quickly, it imports only Node.js, the clock and
 * this directory.
 */
import { fileURLToPath } from 'node:url';
import { Guard } from './guard.ts';
import { realSystem } from './operating-system.ts';

new Guard(realSystem, fileURLToPath(new URL('./reaper-main.js', import.meta.url))).start();
