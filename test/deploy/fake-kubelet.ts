/**
 * Replaces the scheduler and the kubelet in one namespace. It runs the container of each pod as a local process, with directories
 * for volumes and loopback ports for host names, and reports the results of the readiness probes to the API server.
 */

import { copyFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parse, stringify } from 'yaml';
import type { Metadata, Pod } from '../../deploy/helm/controller/kubernetes.ts';
import { request } from '../../deploy/helm/controller/request.ts';
import { freePortBase } from '../../tools/free-ports.ts';
import { program } from '../support/clusters/program.ts';
import { Conversation } from '../support/docs/conversation.ts';
import type { ControlPlane } from './control-plane.ts';
import { imageSettings } from './tools.ts';

interface Volume {
  readonly name: string;
  readonly configMap?: { readonly name: string };
  readonly secret?: { readonly secretName: string };
  readonly persistentVolumeClaim?: { readonly claimName: string };
  /** The API server adds this volume for the service account. */
  readonly projected?: object;
}

interface Container {
  readonly name: string;
  readonly command?: readonly string[];
  readonly args?: readonly string[];
  readonly env: readonly { readonly name: string; readonly value?: string }[];
  readonly volumeMounts: readonly { readonly name: string; readonly mountPath: string }[];
  readonly readinessProbe?: { readonly exec?: { readonly command: readonly string[] } };
  readonly terminationMessagePolicy: string;
}

export interface ScheduledPod extends Pod {
  readonly spec: {
    readonly restartPolicy: string;
    readonly serviceAccountName: string;
    readonly containers: readonly [Container];
    readonly volumes: readonly Volume[];
  };
}

interface Runtime {
  readonly spawn: () => Conversation;
  readonly probe: () => Promise<boolean>;
  process?: Conversation | undefined;
  lastExit?: { readonly exitCode: number; readonly message: string };
  startAtMs: number;
  reported?: string;
}

const pollMs = 200;
const backoffMs = 2_000;

export class FakeKubelet {
  /** Pods with these names are killed and can't start, as on a failed machine. */
  readonly broken: Set<string> = new Set();
  /** Receives every list of pods that the kubelet reads. */
  onPods: (pods: readonly ScheduledPod[]) => void = () => {};
  readonly #plane: ControlPlane;
  readonly #namespace: string;
  readonly #api: string;
  readonly #runtimes = new Map<string, Runtime>();
  readonly #ports = new Map<string, readonly number[]>();
  readonly #started: [name: string, process: Conversation][] = [];
  readonly #loop: Promise<void>;
  readonly #errors: string[] = [];
  #isStopped = false;

  constructor(plane: ControlPlane, namespace: string) {
    this.#plane = plane;
    this.#namespace = namespace;
    this.#api = `/api/v1/namespaces/${namespace}`;
    this.#loop = this.#run();
  }

  /** The client, peer and HTTP ports of a node. They leave room for two shards, and stay the same when its pod is replaced. */
  async portsOf(name: string): Promise<readonly number[]> {
    if (!this.#ports.has(name)) {
      const base = await freePortBase(3);
      // A concurrent call may have chosen the ports by now.
      if (!this.#ports.has(name)) this.#ports.set(name, [base, base + 100, base + 200]);
    }
    return this.#ports.get(name) as readonly number[];
  }

  /** The last lines of every process, and the kubelet's own errors. */
  logs(): string {
    const lines = this.#started.flatMap(([name, child]) =>
      child.lines.slice(-15).map((line) => `${name}: ${line}`),
    );
    return [...lines, ...this.#errors.slice(-10)].join('\n');
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#loop;
    await Promise.all(this.#started.map(([, child]) => child.end('SIGKILL')));
  }

  async #run(): Promise<void> {
    // A request fails if its object was deleted concurrently. The next pass retries it, as a real kubelet would.
    const record = (error: Error): void => void this.#errors.push(`kubelet: ${error.message}`);
    while (!this.#isStopped) {
      await this.#plane.call<{ items: ScheduledPod[] }>('GET', `${this.#api}/pods`).then(({ items }) => {
        this.onPods(items);
        return Promise.all(items.map((pod) => this.#sync(pod).catch(record)));
      }, record);
      await sleep(pollMs);
    }
  }

  async #sync(pod: ScheduledPod): Promise<void> {
    const { name, uid, deletionTimestamp } = pod.metadata;
    const path = `${this.#api}/pods/${name}`;
    let runtime = this.#runtimes.get(uid);
    const child = runtime?.process?.process;
    if (runtime?.process && child && (child.exitCode !== null || child.signalCode !== null)) {
      const hasMessage = pod.spec.containers[0].terminationMessagePolicy === 'FallbackToLogsOnError';
      const message = hasMessage && child.exitCode !== 0 ? runtime.process.lines.join('\n').slice(-2048) : '';
      runtime.lastExit = { exitCode: child.exitCode ?? 137, message };
      runtime.process = undefined;
      runtime.startAtMs = performance.now() + backoffMs;
    }
    if (deletionTimestamp !== undefined) {
      if (runtime?.process === undefined)
        await this.#plane.call('DELETE', path, { gracePeriodSeconds: 0, preconditions: { uid } });
      else if (!child?.killed) child?.kill('SIGTERM');
      return;
    }
    if (pod.spec.restartPolicy !== 'Always' && runtime?.lastExit?.exitCode === 0) {
      await this.#plane.call('PATCH', `${path}/status`, { status: { phase: 'Succeeded' } });
      return;
    }
    if (runtime === undefined) {
      runtime = await this.#prepare(pod);
      // Without a binding, the API server deletes a pod without waiting for its process.
      await this.#plane.call('POST', `${path}/binding`, { metadata: { name }, target: { name: 'machine' } });
      this.#runtimes.set(uid, runtime);
    }
    if (this.broken.has(name)) child?.kill('SIGKILL');
    else if (runtime.process === undefined && performance.now() >= runtime.startAtMs) {
      runtime.process = runtime.spawn();
      this.#started.push([name, runtime.process]);
    }
    await this.#report(pod, runtime);
  }

  async #report({ metadata, spec }: ScheduledPod, runtime: Runtime): Promise<void> {
    const isRunning = runtime.process !== undefined;
    const ready = isRunning && (await runtime.probe());
    if (runtime.reported === `${isRunning} ${ready}`) return;
    const condition = { type: 'Ready', status: ready ? 'True' : 'False', lastTransitionTime: new Date() };
    const container = {
      name: spec.containers[0].name,
      ready,
      state: isRunning ? { running: {} } : { waiting: { reason: 'CrashLoopBackOff' } },
      lastState: { terminated: runtime.lastExit },
    };
    await this.#plane.call('PATCH', `${this.#api}/pods/${metadata.name}/status`, {
      metadata: { uid: metadata.uid },
      status: {
        phase: 'Running',
        podIP: '127.0.0.1',
        conditions: [condition],
        containerStatuses: [container],
      },
    });
    runtime.reported = `${isRunning} ${ready}`;
  }

  async #prepare(pod: ScheduledPod): Promise<Runtime> {
    const { name } = pod.metadata;
    const [{ command, args = [], env, volumeMounts, readinessProbe }] = pod.spec.containers;
    const mounts = new Map<string, string>();
    for (const { name: volumeName, mountPath } of volumeMounts) {
      const volume = pod.spec.volumes.find((candidate) => candidate.name === volumeName) as Volume;
      mounts.set(mountPath, await this.#mount(pod, volume));
    }
    const mounted = new RegExp(`(${[...mounts.keys()].join('|')})(?![\\w-])`, 'g');
    const local = (text: string): string =>
      text.replaceAll('$(KINDRED_NODE)', name).replace(mounted, (path) => mounts.get(path) as string);
    const declared = {
      ...imageSettings().environment,
      ...Object.fromEntries(env.map((v) => [v.name, v.value ?? name])),
    };
    const variables = Object.fromEntries(Object.entries(declared).map(([key, value]) => [key, local(value)]));

    if (command !== undefined) {
      const server = {
        KUBERNETES_SERVICE_HOST: '127.0.0.1',
        KUBERNETES_SERVICE_PORT: String(this.#plane.port),
      };
      const readyFile = local(readinessProbe?.exec?.command.at(-1) ?? '');
      return {
        spawn: () =>
          new Conversation(process.execPath, command.slice(1).map(local), { ...variables, ...server }),
        probe: async () => existsSync(readyFile),
        startAtMs: 0,
      };
    }
    const nodeArgs = await this.#onLoopback(args.map(local));
    const [, , port] = await this.portsOf(name);
    const annotations = { 'prometheus.io/port': String(port) };
    await this.#plane.call('PATCH', `${this.#api}/pods/${name}`, { metadata: { annotations } });
    return {
      spawn: () =>
        new Conversation(process.execPath, [program, ...nodeArgs], {
          ...variables,
          KINDRED_LISTEN_HOST: '127.0.0.1',
        }),
      probe: () =>
        request({ host: '127.0.0.1', port, path: '/readyz' }).then(
          () => true,
          () => false,
        ),
      startAtMs: 0,
    };
  }

  /** Replaces the DNS names of pods with loopback addresses, in the arguments of a node and in its configuration file. */
  async #onLoopback(args: readonly string[]): Promise<readonly string[]> {
    const file = args[args.indexOf('--config') + 1] as string;
    const config = parse(readFileSync(file, 'utf8')) as { members: { id: string }[] };
    for (const member of config.members) {
      const [client_port, peer_port, http_port] = await this.portsOf(member.id);
      Object.assign(member, { host: '127.0.0.1', client_port, peer_port, http_port });
    }
    writeFileSync(file, stringify(config));
    const host = new RegExp(`([\\w-]+)\\.[\\w-]+-peers\\.${this.#namespace}\\.svc`);
    const result: string[] = [];
    for (const argument of args) {
      const name = host.exec(argument)?.[1];
      const ports = name === undefined ? [] : await this.portsOf(name);
      result.push(
        argument.replace(host, `127.0.0.1:${result.at(-1) === '--join' ? ports[1] : ports.join(':')}`),
      );
    }
    return result;
  }

  /** Returns a directory with the content of a volume. The directory of a volume claim lasts as long as the claim. */
  async #mount({ metadata, spec }: ScheduledPod, volume: Volume): Promise<string> {
    const get = (path: string) =>
      this.#plane.call<{ metadata: Metadata; data: Record<string, string> }>('GET', `${this.#api}/${path}`);
    const { configMap, secret, persistentVolumeClaim, projected } = volume;
    const claim =
      persistentVolumeClaim && (await get(`persistentvolumeclaims/${persistentVolumeClaim.claimName}`));
    if (claim?.metadata.deletionTimestamp) throw new Error(`${claim.metadata.name} is being deleted`);
    const directory = join(this.#plane.directory, claim?.metadata.uid ?? metadata.uid, volume.name);
    mkdirSync(directory, { recursive: true });
    if (configMap || secret) {
      const { data } = await get(
        configMap ? `configmaps/${configMap.name}` : `secrets/${secret?.secretName}`,
      );
      for (const [name, content] of Object.entries(data))
        writeFileSync(join(directory, name), content, { encoding: secret ? 'base64' : 'utf8', mode: 0o600 });
    }
    if (projected) {
      const path = `${this.#api}/serviceaccounts/${spec.serviceAccountName}/token`;
      const { status } = await this.#plane.call<{ status: { token: string } }>('POST', path, { spec: {} });
      writeFileSync(join(directory, 'token'), status.token);
      copyFileSync(this.#plane.caFile, join(directory, 'ca.crt'));
    }
    return directory;
  }
}
