/** Breaks a CPU profile down by workspace package, third-party library and type of system call. */
import { existsSync, readFileSync } from 'node:fs';
import type { Profiler } from 'node:inspector';
import { fileURLToPath } from 'node:url';

type ProfileNode = Profiler.ProfileNode;

/** Returns microseconds per component, excluding idle time. */
export function timeByComponent({ nodes, samples = [], timeDeltas = [] }: Profiler.Profile): Map<string, number> {
  const components = componentsOf(nodes);
  const times = new Map<string, number>();
  samples.forEach((id, i) => {
    const component = components.get(id)!;
    // A sample covers the time until the next one, but each delta is the time since the previous
    // one.
    if (component !== idle) times.set(component, (times.get(component) ?? 0) + (timeDeltas[i + 1] ?? 0));
  });
  return times;
}

const idle = 'idle';

function componentsOf(nodes: readonly ProfileNode[]): Map<number, string> {
  const callers = new Map<number, ProfileNode>();
  for (const node of nodes) for (const child of node.children ?? []) callers.set(child, node);
  return new Map(nodes.map((node) => [node.id, componentOf(node, callers.get(node.id))]));
}

function componentOf({ callFrame }: ProfileNode, caller: ProfileNode | undefined): string {
  const { functionName, url } = callFrame;
  if (functionName === '(idle)') return idle;
  if (functionName === '(garbage collector)') return 'garbage collector';
  if (functionName === '(program)') return 'Node.js and V8 native code';
  // Native functions have no source file, so attribute them to their caller.
  if (url === '' && caller !== undefined && caller.callFrame.url !== '')
    return nativeComponentOf(sourceOf(caller.callFrame));
  return scriptComponentOf(sourceOf(callFrame));
}

/** The source file of each line, by chunk. */
const sourcesByChunk = new Map<string, readonly string[]>();

/** Returns the original source file of a call frame. */
function sourceOf({ url, lineNumber }: ProfileNode['callFrame']): string {
  if (!url.includes('/dist/') || url.includes('/node_modules/')) return url;
  const library = /\/dist\/libraries\/(.*)\.cjs$/.exec(url);
  if (library !== null) return `node_modules/${library[1]}`;
  if (!sourcesByChunk.has(url)) sourcesByChunk.set(url, sourcesOfLines(url));
  return sourcesByChunk.get(url)![lineNumber] ?? url;
}

/** Reads the comments that rolldown puts above each module. `url` may be a path for CommonJS. */
function sourcesOfLines(url: string): string[] {
  const path = url.startsWith('file:') ? fileURLToPath(url) : url;
  const lines = existsSync(path) ? readFileSync(path, 'utf8').split('\n') : [];
  let source = url;
  return lines.map((line) => {
    source = /^\/\/ (packages\/\S+)$/.exec(line)?.[1] ?? source;
    return source;
  });
}

function nativeComponentOf(callerUrl: string): string {
  if (callerUrl === 'node:fs') return 'files (kernel)';
  if (/^node:(net|internal\/stream_base_commons)/.test(callerUrl)) return 'sockets (kernel)';
  return scriptComponentOf(callerUrl);
}

function scriptComponentOf(url: string): string {
  const foreign = /.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(url);
  if (foreign !== null) return foreign[1]!;
  const own = /packages\/([^/]+)\//.exec(url);
  if (own !== null) return own[1]!;
  return 'Node.js streams, buffers and timers';
}
