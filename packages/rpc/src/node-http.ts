/** Provides `node:http` without an `import`, which would evaluate its lazy getters and spend 60 ms loading undici. */
import type * as Http from 'node:http';
import { createRequire } from 'node:module';
import nodeProcess from 'node:process';

const http: typeof Http =
  nodeProcess.getBuiltinModule?.('node:http') ??
  // Only Node.js 21 and early 22 get here. Bundlers would try to follow a direct call.
  Reflect.apply(createRequire, undefined, [nodeProcess.execPath])('node:http');

export const createServer: typeof Http.createServer = http.createServer;
export const statusTexts: typeof Http.STATUS_CODES = http.STATUS_CODES;
