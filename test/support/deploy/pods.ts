/**
 * Emulates the pods of a StatefulSet with Docker containers. It reproduces what the programs can
 * observe: names, environment variables, users, volumes, secrets and restarts. There are no probes,
 * no scheduler, and no services except the headless one that names the pods.
 */
import type { IStatefulSet } from 'kubernetes-models/apps/v1/StatefulSet';
import { ContainerMember, docker } from './docker.ts';

type PodSpec = NonNullable<NonNullable<IStatefulSet['spec']>['template']['spec']>;
type Container = PodSpec['containers'][number];

/** Secrets by name, each mapping file names to contents. */
export type Secrets = Readonly<Record<string, Readonly<Record<string, string>>>>;

export class Pods {
  readonly members: readonly ContainerMember[];
  readonly #project: string;
  readonly #set: NonNullable<IStatefulSet['spec']>;
  readonly #pod: PodSpec;
  readonly #container: Container;

  /**
   * Resource names are prefixed with `project`. Each pod is published at one of `ports` on
   * loopback.
   */
  constructor(project: string, set: IStatefulSet, ports: readonly number[]) {
    this.#project = project;
    this.#set = set.spec!;
    this.#pod = this.#set.template.spec!;
    this.#container = this.#pod.containers[0]!;
    this.members = ports.map((port, ordinal) => {
      const name = `${set.metadata!.name}-${ordinal}`;
      const log = (): Promise<string> => docker(['logs', '--tail', '50', this.#nameOf(name)]);
      return new ContainerMember(name, `127.0.0.1:${port}`, log);
    });
  }

  /** Starts all pods concurrently. */
  async start(secrets: Secrets): Promise<void> {
    await docker(['network', 'create', this.#project]);
    for (const { name, secret } of this.#pod.volumes ?? []) {
      await this.#makeSecret(name, secrets[secret!.secretName!]!, secret!.defaultMode!);
    }
    await Promise.all(this.members.map((member) => this.#start(member)));
  }

  /** Deletes a pod and its volume claims, as `kubectl delete` would, and recreates both. */
  async replace(member: ContainerMember): Promise<void> {
    const container = this.#nameOf(member.name);
    await docker(['stop', '-t', `${this.#pod.terminationGracePeriodSeconds}`, container]);
    member.running = false;
    await docker(['rm', container]);
    await docker(['volume', 'rm', ...this.#claimsOf(member)]);
    await this.#start(member);
    member.running = true;
  }

  async remove(): Promise<void> {
    await docker(['rm', '--force', ...this.members.map(({ name }) => this.#nameOf(name))]);
    const secrets = (this.#pod.volumes ?? []).map(({ name }) => this.#nameOf(name));
    await docker(['volume', 'rm', '--force', ...this.members.flatMap((member) => this.#claimsOf(member)), ...secrets]);
    await docker(['network', 'rm', this.#project]);
  }

  /** Returns the Docker name of a pod or volume. */
  #nameOf(name: string): string {
    return `${this.#project}_${name}`;
  }

  #claimsOf({ name }: ContainerMember): string[] {
    return this.#set.volumeClaimTemplates!.map(({ metadata }) => this.#nameOf(`${metadata!.name}-${name}`));
  }

  async #start(member: ContainerMember): Promise<void> {
    const { name, endpoint } = member;
    const { runAsUser, runAsGroup, fsGroup } = this.#pod.securityContext!;
    const service = this.#set.serviceName!;
    const claims = this.#claimsOf(member);
    // Apply `fsGroup` to new volumes as the kubelet does.
    for (const claim of claims) await this.#asRoot(claim, `chgrp ${fsGroup} . && chmod 2775 .`);
    const mounts = this.#container.volumeMounts!.map((mount) => {
      const claim = this.#nameOf(`${mount.name}-${name}`);
      const volume = claims.includes(claim) ? claim : this.#nameOf(mount.name);
      return `${volume}:${mount.mountPath}:nocopy${mount.readOnly ? ',ro' : ''}`;
    });
    await docker([
      ...['run', '--detach', '--pull', 'never', '--restart', 'always'],
      ...['--name', this.#nameOf(name), '--hostname', name, '--network', this.#project],
      ...['--network-alias', service, '--network-alias', `${name}.${service}`],
      ...['--user', `${runAsUser}:${runAsGroup}`, '--group-add', `${fsGroup}`],
      ...['--publish', `${endpoint}:${this.#portOf('client')}`],
      ...this.#variables(name).flatMap((variable) => ['--env', variable]),
      ...mounts.flatMap((mount) => ['--volume', mount]),
      this.#container.image!,
    ]);
  }

  #portOf(name: string): number {
    return this.#container.ports!.find((port) => port.name === name)!.containerPort;
  }

  /** Builds a pod's environment, expanding `$(NAME)` references to earlier variables. */
  #variables(pod: string): string[] {
    const values = new Map<string, string>();
    for (const { name, value, valueFrom } of this.#container.env!) {
      const isName = valueFrom?.fieldRef?.fieldPath === 'metadata.name';
      const text = (isName ? pod : value!).replace(/\$\((\w+)\)/g, (all, other: string) => values.get(other) ?? all);
      values.set(name, text);
    }
    return [...values].map(([name, value]) => `${name}=${value}`);
  }

  async #makeSecret(volume: string, files: Readonly<Record<string, string>>, mode: number): Promise<void> {
    const group = this.#pod.securityContext!.fsGroup;
    for (const [name, text] of Object.entries(files)) {
      const line = `cat >${name} && chgrp ${group} ${name} && chmod ${mode.toString(8)} ${name}`;
      await this.#asRoot(this.#nameOf(volume), line, text);
    }
  }

  /** Runs a shell command as root in a volume, creating the volume if necessary. */
  async #asRoot(volume: string, line: string, input = ''): Promise<void> {
    const place = ['--volume', `${volume}:/volume:nocopy`, '--workdir', '/volume'];
    const shell = ['--user', 'root', '--entrypoint', 'sh', this.#container.image!, '-ec', line];
    await docker(['run', '--rm', '--interactive', '--pull', 'never', '--network', 'none', ...place, ...shell], input);
  }
}
