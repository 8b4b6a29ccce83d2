/**
 * Deploys deploy/statefulset.yaml into a dedicated namespace of the Kubernetes cluster that
 * KUBECONFIG selects. The nodes must have the `quorate` image.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { env } from 'node:process';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { findProgram, type Needs, needs } from '@quorate/base/testing';
import { runCommand } from '../cli/kvctl.ts';
import type { MemberWithDisk } from '../cluster/lost-disks.ts';
import { isHealthy, waitFor } from '../launcher.ts';

const file = fileURLToPath(new URL('../../../deploy/statefulset.yaml', import.meta.url));
const healthLimitMs = 100_000;
/** Command timeout, long enough for a rolling update of three pods. */
const commandLimitMs = 600_000;
const retryMs = 500;

export const needsKubernetes: Needs = needs(
  'kubectl and KUBECONFIG',
  findProgram('kubectl') !== undefined && env['KUBECONFIG'] !== undefined,
);

export class StatefulSetMembers {
  readonly members: readonly ForwardedPod[];
  readonly #namespace: string;

  /** Each member is forwarded to one of `ports` on loopback. */
  constructor(namespace: string, ports: readonly number[]) {
    this.#namespace = namespace;
    this.members = ports.map((port, ordinal) => new ForwardedPod(`kvd-${ordinal}`, port, namespace));
  }

  async start(secret: string): Promise<void> {
    await kubectl(['create', 'namespace', this.#namespace]);
    await this.run('create', 'secret', 'generic', 'kvd-peer', `--from-literal=secret=${secret}`);
    await this.run('apply', '--filename', file);
    for (const member of this.members) member.forward();
  }

  /** Runs kubectl in the namespace and resolves with its output. */
  run(...args: readonly string[]): Promise<string> {
    return kubectl(['--namespace', this.#namespace, ...args]);
  }

  /** Deletes a pod and its PersistentVolumeClaim, which wipes its volume. */
  async replace({ name }: ForwardedPod): Promise<void> {
    await this.run('delete', 'persistentvolumeclaim', `data-${name}`, '--wait=false');
    await this.run('delete', 'pod', name);
  }

  /** Evicts a pod as `kubectl drain` does, waiting until its PodDisruptionBudget allows it. */
  async evict({ name }: ForwardedPod): Promise<void> {
    const eviction = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name, namespace: this.#namespace } };
    const path = `/api/v1/namespaces/${this.#namespace}/pods/${name}/eviction`;
    await waitFor(`the eviction of ${name}`, commandLimitMs, async () => {
      try {
        return await kubectl(['create', '--raw', path, '--filename', '-'], JSON.stringify(eviction));
      } catch (error) {
        if (!/disruption budget/.test(String(error))) throw error;
        return undefined;
      }
    });
  }

  async remove(): Promise<void> {
    for (const member of this.members) member.close();
    await kubectl(['delete', 'namespace', this.#namespace]);
  }
}

/** A pod forwarded to a loopback port. The forwarding resumes when the pod is recreated. */
class ForwardedPod implements MemberWithDisk {
  readonly name: string;
  readonly endpoint: string;
  readonly running = true;
  readonly #command: readonly string[];
  readonly #namespace: string;
  #forwarding: ChildProcess | undefined;
  #isClosed = false;

  constructor(name: string, port: number, namespace: string) {
    this.name = name;
    this.endpoint = `127.0.0.1:${port}`;
    this.#namespace = namespace;
    this.#command = ['--namespace', namespace, 'port-forward', `pod/${name}`, `${port}:client`];
  }

  /**
   * Runs `kubectl port-forward` and restarts it whenever it exits, as it does when its pod is
   * deleted.
   */
  forward(): void {
    this.#forwarding = spawn('kubectl', this.#command, { stdio: 'ignore' });
    this.#forwarding.once('exit', async () => {
      await pause(retryMs);
      if (!this.#isClosed) this.forward();
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#forwarding?.kill();
  }

  async healthy(): Promise<void> {
    await waitFor(`${this.name} healthy`, healthLimitMs, () => isHealthy(this.endpoint));
  }

  log(): Promise<string> {
    return kubectl(['--namespace', this.#namespace, 'logs', '--tail', '50', this.name]);
  }
}

async function kubectl(args: readonly string[], input = ''): Promise<string> {
  const { code, stdout, stderr } = await runCommand('kubectl', args, { input, limitMs: commandLimitMs });
  if (code !== 0) throw new Error(`kubectl ${args.join(' ')}: ${stdout}${stderr}`);
  return stdout;
}
