import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { valuesOf } from './command.ts';
import { splitList } from './flags.ts';
import { clientOptions, type Globals, globalFlags } from './globals.ts';
import { type Io, Terminal } from './io.ts';

test('requires discovered hosts to have a certificate for the domain, unless discovery is insecure', () => {
  const defaults = {
    ...valuesOf(globalFlags, new Map()),
    cluster: false,
    hasCommandTimeout: false,
    isDataDirOptional: false,
  };
  const terminal = new Terminal({ clock: new ManualClock() } as Partial<Io> as Io);
  const tls = (given: Partial<Globals>) =>
    clientOptions({ ...defaults, discoverySrv: 'example.com', ...given }, terminal).tls;
  expect(tls({})).toBeUndefined();
  expect(tls({ insecureDiscovery: false })).toEqual({ skipVerify: false, serverName: 'example.com' });
});

test('accepts quoted list values, as found in env files', () => {
  expect(splitList('"http://a:1","b,""c",')).toEqual(['http://a:1', 'b,"c', '']);
  expect(splitList('a:1,b"2')).toEqual(['a:1', 'b"2']);
  expect(splitList('')).toEqual([]);
});
