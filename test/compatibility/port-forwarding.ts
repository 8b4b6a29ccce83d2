/**
 * Frozen members know each other by ports that may be in use today. They listen on free ones
 * instead, to which this module forwards. A test file that uses it must mock `node:net` with
 * `{ spy: true }`.
 */
import { connect, Socket, type TcpNetConnectOpts } from 'node:net';
import { onTestFinished, vi } from 'vitest';
import { freePorts } from '../support/ports.ts';

/** Returns the URL on which each member must listen, by name. No other port can be dialed. */
export async function forwardPeerUrls(urls: Readonly<Record<string, string>>): Promise<Record<string, string>> {
  const free = await freePorts(Object.keys(urls).length);
  const ports = new Map(Object.values(urls).map((url, i) => [Number(new URL(url).port), free[i]!]));
  const forward = (options: TcpNetConnectOpts): Socket =>
    new Socket(options).connect('path' in options ? options : { ...options, port: ports.get(options.port)! });
  const mock = vi.mocked<(options: TcpNetConnectOpts) => Socket>(connect).mockImplementation(forward);
  onTestFinished(() => void mock.mockReset());
  return Object.fromEntries(Object.keys(urls).map((name, i) => [name, `http://127.0.0.1:${free[i]}`]));
}
