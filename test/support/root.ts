/**
 * Locates the checkout, so that tests do not depend on the depth of their own folder. Programs that
 * run from test/dist cannot use it, because the compiled file is one level deeper.
 */
import { join } from 'node:path';

export const root: string = join(import.meta.dirname, '..', '..');
