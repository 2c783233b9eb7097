/** A cluster of machines with TLS, enforced access control and a backup repository. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type BedCertificates, bedName } from '../../../clients/conformance/bed-certificates.ts';
import { Client } from '../../../clients/typescript/src/index.ts';
import type { CampaignOptions } from '../../campaign/campaign.ts';
import { program, runKindredWith, startCluster } from '../../campaign/campaign-cluster.ts';
import { allocatorEnvironment } from '../../support/clusters/allocator-environment.ts';
import type { RealCluster } from '../../support/clusters/real-cluster.ts';
import { linearizableBucket } from '../../workload/workload-buckets.ts';

export interface Scheduler extends AsyncDisposable {
  /** Stops the scheduler, and returns its output. Throws if it had already exited. */
  stop(): Promise<string>;
}

/** With the default budget and grace period, the caches would fill and the tombstones would accumulate for days. */
const memberBudgetBytes: number = 256 * 2 ** 20;
/** The record cache must fill early in the run, because its growth would hide a leak of buffers. */
const recordCacheBytes = 8 * 2 ** 20;
/**
 * A tombstone lives for about three grace periods, so the number of tombstones stops growing after a quarter of the run. The default
 * length gives ten minutes, which is the shortest grace period that lets transactions commit in one round.
 */
const gracePeriodsPerRun = 12;
const graceSecondsMin = 120;

export class SecuredCluster {
  readonly cluster: RealCluster;
  readonly #options: CampaignOptions;
  readonly #environment: NodeJS.ProcessEnv;
  readonly #repository: readonly string[];
  #applicationToken = '';

  private constructor(cluster: RealCluster, options: CampaignOptions, environment: NodeJS.ProcessEnv) {
    this.cluster = cluster;
    this.#options = options;
    this.#environment = {
      ...environment,
      KINDRED_BACKUP_KEY_FILE: join(options.directory.path, 'backup.key'),
    };
    this.#repository = ['--repo', join(options.directory.path, 'repository')];
  }

  /** All clusters of a run share the repository and its key. Metrics are in plain text, because `RealNode` reads them that way. */
  static async start(
    options: CampaignOptions,
    certificates: BedCertificates,
    environmentOf: (id: string) => NodeJS.ProcessEnv = () => ({}),
  ): Promise<SecuredCluster> {
    const graceMs = 1000 * Math.max(graceSecondsMin, Math.ceil(options.seconds / gracePeriodsPerRun));
    const settings = Object.entries({
      'tls.metrics': 'off',
      'memory.budget_bytes': (options.shards ?? 1) * memberBudgetBytes,
      'storage.record_cache_bytes': recordCacheBytes,
      'tombstones.grace_ms': graceMs,
      'hints.age_ms_max': graceMs / 4,
    }).flatMap(([name, value]) => ['--set', `${name}=${value}`]);
    const cluster = await startCluster(options, {
      buckets: [linearizableBucket],
      credentials: certificates.clientCredentials,
      of: (id) => ({
        flags: [...certificates.flagsOf(id), ...settings],
        environment: { ...allocatorEnvironment, ...environmentOf(id) },
      }),
    });
    return new SecuredCluster(cluster, options, certificates.environment);
  }

  /** Runs a command as the administrator. */
  kindred(...args: readonly string[]): Promise<string> {
    return runKindredWith(this.#environment, this.cluster.nodes, args);
  }

  async enforcePermissions(): Promise<void> {
    for (const name of ['operator', bedName])
      await this.kindred('access', 'identity', name, '--role', 'admin');
    await this.kindred('access', 'role', 'data', '--allow', 'read,write,delete:*');
    await this.kindred('access', 'identity', 'application', '--role', 'data');
    this.#applicationToken = await this.#tokenOf('application');
    this.#environment['KINDRED_TOKEN'] = await this.#tokenOf('operator');
    await this.kindred('access', 'mode', 'enforce');
  }

  /** Returns a client with default options, which may only read and write keys. */
  connect(): Client {
    const [ca, cert, key] = ['CA', 'CERT', 'KEY'].map((name) =>
      readFileSync(this.#environment[`KINDRED_${name}`] as string),
    ) as [Buffer, Buffer, Buffer];
    const endpoints = this.cluster.nodes.map(({ address }) => address);
    const token = this.#applicationToken;
    return new Client(endpoints, { tls: { ca, cert, key }, ...(token !== '' && { token }) });
  }

  /** Creates the repository's key, and starts backing up. Older backups are pruned. */
  async scheduleBackups(everySeconds: number): Promise<Scheduler> {
    await runKindredWith(
      {},
      [],
      ['backup', '--new-key', this.#environment['KINDRED_BACKUP_KEY_FILE'] as string],
    );
    const endpoints = this.cluster.nodes.flatMap(({ address }) => ['--endpoint', address]);
    const schedule = ['--every', `${everySeconds}s`, '--keep', `${3 * everySeconds}s`];
    const child = spawn(
      process.execPath,
      [program, 'backup', ...this.#repository, ...schedule, ...endpoints],
      {
        env: { ...process.env, ...this.#environment },
      },
    );
    this.#options.directory.note(child.pid);
    let output = '';
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding('utf8').on('data', (text: string) => {
        output += text;
      });
    const closed = once(child, 'close');
    return {
      async stop() {
        if (!child.kill('SIGTERM')) throw new Error(`the backup scheduler has exited:\n${output}`);
        await closed;
        return output;
      },
      async [Symbol.asyncDispose]() {
        child.kill('SIGKILL');
        await closed;
      },
    };
  }

  backUp(): Promise<string> {
    return this.kindred('backup', ...this.#repository);
  }

  /** A restore enforces its source's permissions, and a backup has no tokens, so the operator and the application need new ones. */
  async restore(): Promise<void> {
    await this.kindred('access', 'identity', 'operator', '--role', 'admin');
    this.#environment['KINDRED_TOKEN'] = await this.#tokenOf('operator');
    await this.kindred('restore', ...this.#repository);
    this.#applicationToken = await this.#tokenOf('application');
  }

  async #tokenOf(identity: string): Promise<string> {
    return (await this.kindred('token', 'create', identity)).trim();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.cluster[Symbol.asyncDispose]();
  }
}
