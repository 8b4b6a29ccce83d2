/** The entry point of the reaper process. */
import { realSystem } from './operating-system.ts';
import { Reaper } from './reaper.ts';
import { becomeSubreaper } from './subreaper.ts';

// Without a handler, this signal makes Node.js open a debugger.
process.on('SIGUSR1', () => {});
const subreaper = process.platform === 'linux' ? await becomeSubreaper().catch((error: Error) => error) : undefined;
new Reaper(realSystem, subreaper).start();
