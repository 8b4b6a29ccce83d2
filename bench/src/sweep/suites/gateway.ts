/** The JSON gateway of kvd beside that of etcd, over HTTP/1.1 with keep-alive. Responses are read, but not parsed. */
import { Agent, type IncomingMessage, request } from 'node:http';
import { finished } from 'node:stream/promises';
import { count } from '../../common/format.ts';
import { type LoadedServer, startLoadedServer } from '../server.ts';
import { type Row, type Suite, withCallers } from '../suite.ts';

const agent = new Agent({ keepAlive: true });

export const gateway: Suite<LoadedServer> = {
  name: 'gateway',
  peer: 'etcd',
  defaultSetups: ['kvd'],
  optionalSetups: [],
  open: startLoadedServer,
  rows: [
    ...withCallers<LoadedServer>(50, {
      name: 'get',
      call: (server) => call(server, 'kv/range', { key: base64(server.data.key()) }),
    }),
    ...[100, 10_000].map(
      (size): Row<LoadedServer> => ({
        name: `range ${count(size)}`,
        call: (server) => call(server, 'kv/range', rangeOf(server.data.prefix(size))),
      }),
    ),
    ...withCallers<LoadedServer>(50, {
      name: 'put',
      call: (server) => call(server, 'kv/put', { key: base64(server.data.key()), value: base64(server.data.text()) }),
    }),
    {
      name: 'watch, catch up 10,000',
      async prepare(server) {
        const { json } = server.client;
        const revision = await json.save('mark', 0);
        await Promise.all(server.data.entries('log/', 10_000).map(([key, value]) => json.put(key, value)));
        await json.put('log/the-last', 0);
        const body = { create_request: { ...rangeOf('log/'), start_revision: revision } };
        return { run: async () => readUntil(await post(server, 'watch', body), base64('log/the-last')) };
      },
    },
  ],
};

async function call(server: LoadedServer, path: string, body: object): Promise<void> {
  await finished((await post(server, path, body)).resume());
}

function post({ member }: LoadedServer, path: string, body: object): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    request(`http://${member.endpoint}/v3/${path}`, { method: 'POST', agent }, (response) => {
      if (response.statusCode === 200) resolve(response);
      else reject(new Error(`${path} responded with status ${response.statusCode}`));
    })
      .on('error', reject)
      .end(JSON.stringify(body));
  });
}

async function readUntil(response: IncomingMessage, text: string): Promise<void> {
  let tail = '';
  for await (const chunk of response.setEncoding('latin1')) {
    tail = tail.slice(-text.length) + chunk;
    if (tail.includes(text)) return;
  }
  throw new Error('the watch closed before its last event');
}

function rangeOf(prefix: string): object {
  return { key: base64(prefix), range_end: base64(`${prefix}~`) };
}

function base64(text: string): string {
  return Buffer.from(text).toString('base64');
}
