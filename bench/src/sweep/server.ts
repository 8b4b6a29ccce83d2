/** Starts kvd or etcd for the suites that call a server. */
import { join } from 'node:path';
import { Client } from 'quorate/client';
import { Member } from '../servers/member.ts';
import { Data } from './data.ts';
import { bulk } from './member.ts';
import type { SideOptions } from './suite.ts';

export interface Server {
  readonly member: Member;
  /** Prepares and checks the data. It comes from this checkout for all servers. */
  readonly client: Client;
}

export interface LoadedServer extends Server {
  readonly options: SideOptions;
  readonly data: Data;
}

export async function startServer({ setup, checkout, directory, port }: SideOptions): Promise<Server> {
  const program = executableOf(checkout, 'kvd');
  const member = new Member({ kind: setup === 'etcd' ? 'etcd' : 'kvd', directory, port, program });
  await member.start();
  return { member, client: new Client({ endpoints: [member.endpoint] }) };
}

export async function startLoadedServer(options: SideOptions): Promise<LoadedServer> {
  const [server, data] = [await startServer(options), new Data(options)];
  await data.load((entries) => server.client.text.putAll(entries, bulk));
  return { ...server, options, data };
}

/** Returns the script that the npm package installs. */
export function executableOf(checkout: string, name: 'kvd' | 'kvctl'): string {
  return join(checkout, 'packages', 'quorate', 'bin', `${name}.cjs`);
}
