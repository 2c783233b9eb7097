/** A real Kubernetes control plane for tests: etcd, kube-apiserver and kube-controller-manager, on loopback and free ports. */

import { execFile } from 'node:child_process';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { vi } from 'vitest';
import { request } from '../../deploy/helm/controller/request.ts';
import { root } from '../../tools/command.ts';
import { freePorts } from '../../tools/free-ports.ts';
import { Conversation } from '../support/docs/conversation.ts';

/** Runs a Bash command in the root of the repository and returns its standard output. Rejects if the command fails. */
export type Shell = (command: string) => Promise<string>;

export class ControlPlane {
  readonly directory: string = mkdtempSync(join(tmpdir(), 'kindred-kubernetes-'));
  /** The API server creates this self-signed certificate when it starts. */
  readonly caFile: string = join(this.directory, 'apiserver.crt');
  port = 0;
  readonly #token = randomUUID();
  readonly #processes: Conversation[] = [];

  async start(): Promise<void> {
    const [port, etcdPort, etcdPeerPort] = (await freePorts(3)) as [number, number, number];
    this.port = port;
    const etcd = `http://127.0.0.1:${etcdPort}`;
    const etcdPeer = `http://127.0.0.1:${etcdPeerPort}`;
    this.#spawn('etcd', {
      'data-dir': join(this.directory, 'etcd'),
      'listen-client-urls': etcd,
      'advertise-client-urls': etcd,
      'listen-peer-urls': etcdPeer,
      'initial-advertise-peer-urls': etcdPeer,
      'initial-cluster': `default=${etcdPeer}`,
      'unsafe-no-fsync': 'true',
    });
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const keyFile = this.#write(
      'accounts.key',
      privateKey.export({ type: 'sec1', format: 'pem' }).toString(),
    );
    const apiServer = this.#spawn('kube-apiserver', {
      'etcd-servers': etcd,
      'bind-address': '127.0.0.1',
      'advertise-address': '127.0.0.1',
      'secure-port': String(port),
      'endpoint-reconciler-type': 'none',
      'cert-dir': this.directory,
      'token-auth-file': this.#write('tokens.csv', `${this.#token},admin,admin,system:masters\n`),
      'authorization-mode': 'RBAC',
      'service-account-issuer': `https://127.0.0.1:${port}`,
      'service-account-key-file': keyFile,
      'service-account-signing-key-file': keyFile,
      'service-cluster-ip-range': '10.0.0.0/24',
    });
    await vi
      .waitFor(() => this.#request('GET', '/readyz'), { timeout: 180_000, interval: 200 })
      .catch((cause: Error) => {
        throw new Error(`kube-apiserver did not start:\n${apiServer.lines.slice(-20).join('\n')}`, { cause });
      });
    this.#spawn('kube-controller-manager', {
      kubeconfig: this.#kubeconfig('default'),
      'secure-port': '0',
      'leader-elect': 'false',
      controllers:
        'statefulset,deployment,replicaset,job,disruption,garbagecollector,serviceaccount,pvc-protection',
    });
  }

  /** Calls the API as an administrator. */
  async call<Result>(method: string, path: string, body?: object): Promise<Result> {
    return JSON.parse(await this.#request(method, path, body)) as Result;
  }

  /** A shell in which `helm` and `kubectl` can reach only this control plane. */
  shell(namespace: string): Shell {
    const env = { PATH: process.env['PATH'], HOME: this.directory, KUBECONFIG: this.#kubeconfig(namespace) };
    return async (command) => {
      const args = ['-ec', command];
      return (await promisify(execFile)('bash', args, { cwd: root, env, timeout: 600_000 })).stdout;
    };
  }

  async stop(): Promise<void> {
    await Promise.all(this.#processes.map((child) => child.end('SIGKILL')));
    rmSync(this.directory, { recursive: true, force: true });
  }

  #request(method: string, path: string, body?: object): Promise<string> {
    const content = body === undefined ? '' : JSON.stringify(body);
    const headers = {
      authorization: `Bearer ${this.#token}`,
      'content-type': 'application/json',
      'content-length': Buffer.byteLength(content),
    };
    const server = { protocol: 'https:', host: '127.0.0.1', port: this.port, ca: readFileSync(this.caFile) };
    return request({ ...server, method, path, headers }, content);
  }

  #kubeconfig(namespace: string): string {
    const cluster = { server: `https://127.0.0.1:${this.port}`, 'certificate-authority': this.caFile };
    const config = {
      apiVersion: 'v1',
      kind: 'Config',
      clusters: [{ name: 'test', cluster }],
      users: [{ name: 'admin', user: { token: this.#token } }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'admin', namespace } }],
      'current-context': 'test',
    };
    return this.#write(`${namespace}.kubeconfig`, JSON.stringify(config));
  }

  #write(name: string, content: string): string {
    const file = join(this.directory, name);
    writeFileSync(file, content, { mode: 0o600 });
    return file;
  }

  #spawn(executable: string, flags: Readonly<Record<string, string>>): Conversation {
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
    const child = new Conversation(executable, args, {});
    this.#processes.push(child);
    return child;
  }
}
