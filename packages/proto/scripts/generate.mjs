#!/usr/bin/env node
/**
 * Generates packages/proto/src/gen from proto/*.proto and proto/methods.json. The build and the
 * test runner both import this script first. protobufjs parses the files, and emit-*.mjs hold the
 * templates. Unchanged files are not rewritten, which keeps builds incremental.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import protobuf from 'protobufjs';
import { emitDescriptors } from './emit-descriptors.mjs';
import { emitMessages } from './emit-messages.mjs';
import { emitServices } from './emit-services.mjs';

// Sources in dependency order. `out` names the file in src/gen, one per protobuf package.
const sources = [
  { proto: 'kv.proto', out: 'mvccpb', isPublic: true },
  { proto: 'auth.proto', out: 'authpb', isPublic: true },
  { proto: 'rpc.proto', out: 'etcdserverpb', isPublic: true },
  { proto: 'v3lock.proto', out: 'v3lockpb', isPublic: true },
  { proto: 'v3election.proto', out: 'v3electionpb', isPublic: true },
  { proto: 'health.proto', out: 'health', isPublic: true },
  { proto: 'reflection.proto', out: 'reflection', isPublic: true },
  { proto: 'raft.proto', out: 'raftpb' },
  { proto: 'wal.proto', out: 'walpb' },
  { proto: 'snap.proto', out: 'snappb' },
  { proto: 'internal.proto', out: 'internalpb' },
  { proto: 'peer.proto', out: 'peerpb' },
];

const here = dirname(fileURLToPath(import.meta.url));
const protoDirectory = join(here, '../../../proto');
const outDirectory = join(here, '../src/gen');

/** Returns the contents of all generated files by path. */
function generate() {
  const metadata = JSON.parse(readFileSync(join(protoDirectory, 'methods.json'), 'utf8'));
  const root = new protobuf.Root();
  const files = sources.map(({ proto, out, isPublic = false }) => {
    const text = readFileSync(join(protoDirectory, proto), 'utf8');
    const parsed = protobuf.parse(text, root, { keepCase: true, alternateCommentMode: true });
    return { proto, out, isPublic, imports: parsed.imports ?? [], namespace: root.lookup(parsed.package) };
  });
  root.resolveAll();
  const outputs = new Map();
  for (const file of files) outputs.set(join(outDirectory, `${file.out}.ts`), emitMessages(file, files));
  outputs.set(join(outDirectory, 'services.ts'), emitServices(files, metadata));
  outputs.set(join(outDirectory, 'descriptors.ts'), emitDescriptors(files.filter(({ isPublic }) => isPublic)));
  return outputs;
}

function readIfExists(path) {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    if (error.code === 'ENOENT') return undefined;
    throw error;
  }
}

mkdirSync(outDirectory, { recursive: true });
for (const [path, text] of generate()) if (readIfExists(path) !== text) writeFileSync(path, text);
