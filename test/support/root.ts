/** Locates the checkout, so that tests do not depend on the depth of their own folder. */
import { join } from 'node:path';

export const root: string = join(import.meta.dirname, '..', '..');
