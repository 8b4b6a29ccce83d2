/** Live settings, loaded once and kept current by a watch. */
import { etcd } from './connect.ts';

export const settings: Map<string, unknown> = new Map();

export async function set(name: string, value: unknown): Promise<void> {
  await etcd.put(`setting/${name}`).value(JSON.stringify(value));
}

function take({ key, value }: { readonly key: Buffer; readonly value: Buffer }): void {
  settings.set(String(key).slice('setting/'.length), JSON.parse(String(value)));
}

const { kvs, header } = await etcd.getAll().prefix('setting/').exec();
kvs.forEach(take);
const next = String(Number(header.revision) + 1);
const watcher = await etcd.watch().prefix('setting/').startRevision(next).create();
watcher.on('put', take);
