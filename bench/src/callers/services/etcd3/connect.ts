/** Connects to the etcd members on the ports in `PORTS`. */
import { env } from 'node:process';
import { Etcd3 } from 'etcd3';

const ports = env['PORTS']!.split(',');

export const etcd: Etcd3 = new Etcd3({ hosts: ports.map((port) => `http://127.0.0.1:${port}`) });
