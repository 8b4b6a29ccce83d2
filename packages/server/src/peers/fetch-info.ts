/** Asks one member about its cluster, for a member that has no identity yet. */
import { firstVersion } from '@quorate/apply';
import { Hello, InfoRequest, InfoResponse, services } from '@quorate/proto';
import type { Encounter, RemoteInfo } from './peer-transport.ts';
import { connectPeer, type PeerParts } from './peer-wire.ts';

interface FetchOptions extends PeerParts {
  readonly timeoutMs: number;
  /** Version of kvd that asks. */
  readonly program: string;
  /** Where an asker without data is found. */
  readonly formingUrls?: readonly string[];
}

/** Rejects when there is no answer within `timeoutMs`, and at once when the port is closed. */
export async function fetchInfo(url: string, options: FetchOptions): Promise<RemoteInfo> {
  const answer = await meet(url, options);
  if (answer.at === 'forming') throw new Error(`${url} did not report a cluster`);
  return answer.info;
}

/** Like {@link fetchInfo}, also of a member that has no data yet. */
export async function meet(url: string, options: FetchOptions): Promise<Encounter> {
  const connection = connectPeer(url, options);
  try {
    const { path } = services.peer.methods.info;
    const { program, formingUrls = [], timeoutMs } = options;
    const request = InfoRequest.create({ hello: Hello.create({ program }), formingUrls: [...formingUrls] });
    const answer = InfoResponse.decode(await connection.unary(path, InfoRequest.encode(request), timeoutMs));
    const { hello, members, leader, appliedIndex, neededProgram, forming } = answer;
    if (forming?.own !== undefined) return { at: 'forming', state: forming };
    if (hello === undefined) throw new Error(`${url} did not report a cluster`);
    const neededVersion = neededProgram || firstVersion;
    const ids = { clusterId: hello.clusterId, memberId: hello.from };
    return { at: 'running', info: { ...ids, members, leader, appliedIndex, neededVersion } };
  } finally {
    connection.close();
  }
}
