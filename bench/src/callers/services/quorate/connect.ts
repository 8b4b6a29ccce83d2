/** Opens an embedded member if `MEMBER` is set, or else connects to kvd on the ports in `PORTS`. */
import { env } from 'node:process';
import { open, type Quorate } from 'quorate';
import { Client } from 'quorate/client';

const { PORTS = '', MEMBER } = env;

export const db: Client | Quorate =
  MEMBER === undefined
    ? new Client({ endpoints: PORTS.split(',').map((port) => `127.0.0.1:${port}`) })
    : await open(JSON.parse(MEMBER));
