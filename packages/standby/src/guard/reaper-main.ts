/** The entry point of the reaper process. */
import { realSystem } from './operating-system.ts';
import { Reaper } from './reaper.ts';
import { becomeSubreaper } from './subreaper.ts';

const subreaper = process.platform === 'linux' ? await becomeSubreaper().catch((error: Error) => error) : undefined;
new Reaper(realSystem, subreaper).start();
