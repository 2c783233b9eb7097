/** Adds one backup to a repository. The manifest is written last, so a run that stops early leaves no backup. */

import { CallFailure } from '../../toolkit/client/failure.ts';
import { CommandError } from '../../toolkit/output/terminal.ts';
import { isLinearizableIn } from '../backup-folder.ts';
import {
  type Chain,
  isOpen,
  type ListedBackup,
  layersMax,
  mayExpire,
  newChain,
  plausibleBackups,
} from '../core/chains.ts';
import { areDisjoint, type ClusterIdentity, identitiesIn, updatedNodes } from '../core/cluster-identity.ts';
import { hasWholeTransactions, TornBucket } from '../export-stream.ts';
import type { BackupDependencies, BackupOptions } from './backup-options.ts';
import { type BackupSource, BucketDeleted, type Description, type ExportWaits } from './backup-source.ts';
import { saveBucket } from './bucket-layers.ts';
import { checkedTimeMs, nowMs } from './checked-time.ts';
import { defaultChunkBytes, LayerWriter } from './layer-writer.ts';
import { allLayers, type LayeredBucket, type RepositoryManifest, type StoredBackup } from './manifest.ts';
import { ObjectCheck, readBack, sampleOf } from './object-check.ts';
import type { RepositoryEnv } from './object-store.ts';
import { CorruptBackup, type Repository } from './repository.ts';
import { type Claim, checkTakeover, claimRepository, rejectRival } from './repository-claim.ts';

/**
 * Stores an incomplete backup if only some buckets can't be saved. Throws the signal's reason if it is aborted, and otherwise
 * UsageError, CommandError or CallFailure.
 */
export async function makeBackup(
  dependencies: BackupDependencies,
  options: BackupOptions,
): Promise<StoredBackup> {
  try {
    return await new BackupRun(dependencies, options).run(true);
  } catch (error) {
    if (!(error instanceof CorruptBackup)) throw error;
    options.note(`${error.message}, so this is a full backup`);
    return await new BackupRun(dependencies, options).run(false);
  }
}

class BackupRun {
  readonly #env: RepositoryEnv;
  readonly #repository: Repository;
  readonly #source: BackupSource;
  readonly #options: BackupOptions;
  /** An outage is waited for only once, no matter how many buckets it affects. */
  #mayWait = true;

  constructor({ env, repository, source }: BackupDependencies, options: BackupOptions) {
    this.#env = env;
    this.#repository = repository;
    this.#source = source;
    this.#options = options;
  }

  /** Throws CorruptBackup if the backup that it builds on is corrupt. */
  async run(mayInherit: boolean): Promise<StoredBackup> {
    const [env, repository, source] = [this.#env, this.#repository, this.#source];
    const { fullEveryMs, chunkBytes = defaultChunkBytes, signal } = this.#options;
    const begunMs = checkedTimeMs(env, await source.clockMs());
    const claim = await claimRepository(
      { env, repository, source },
      await repository.backups(),
      this.#options,
    );
    const { description, newest } = claim;
    const parent = mayInherit && newest && this.#mayBuildOn(newest, claim, begunMs) ? newest : undefined;
    if (parent !== undefined) {
      await new ObjectCheck(repository).require(parent);
      await readBack(repository, sampleOf(parent, env.random), signal);
    }
    const id = env.random.id53().toString(16).padStart(14, '0');
    const chain = parent?.listed.chain ?? newChain(begunMs, fullEveryMs, id);
    const writer = new LayerWriter(repository, chain, id, chunkBytes);
    const begun = new Date(begunMs).toISOString();
    let manifest: RepositoryManifest;
    try {
      const { buckets, missing } = await this.#saveAll(writer, description, parent?.manifest);
      const nodes = await source.nodeIdentities(description.cluster);
      if (areDisjoint(identitiesIn(claim.nodes), identitiesIn(nodes)))
        throw new CommandError('this backup was discarded, because the cluster was replaced while it ran');
      const finishedMs = Math.max(begunMs, checkedTimeMs(env, await source.clockMs()));
      const names = new Set([...buckets, ...missing].map(({ name }) => name));
      const settings = description.configuration.buckets.filter(({ name }) => names.has(name));
      manifest = {
        kindredRepository: 1,
        begun,
        finished: new Date(finishedMs).toISOString(),
        ...description,
        identity: identityOf(claim, id.slice(-8), begun),
        configuration: { ...description.configuration, buckets: settings },
        parent: parent?.listed.name ?? null,
        recipient: repository.key?.recipient ?? null,
        uploadedBytes: writer.uploadedBytes,
        buckets,
        ...(missing.length > 0 && { missing }),
      };
      checkTakeover(claim, manifest, this.#options.note);
      const backups = await this.#backups();
      await rejectRival(repository, claim, begunMs, backups);
      if (mayExpire(chain, backups)) throw tooLate();
      signal.throwIfAborted();
    } catch (error) {
      await this.#discard(writer, 0);
      throw error;
    }
    return { manifest, listed: await this.#publish(chain, manifest) };
  }

  async #backups(): Promise<ListedBackup[]> {
    return plausibleBackups(await this.#repository.backups(), nowMs(this.#env));
  }

  #mayBuildOn({ listed, manifest }: StoredBackup, { description, backups }: Claim, begunMs: number): boolean {
    const { fullEveryMs, memory } = this.#options;
    return (
      backups.includes(listed) &&
      isOpen(listed.chain, begunMs, fullEveryMs) &&
      !memory.corruptChains.has(listed.chain.name) &&
      manifest.partitions === description.partitions &&
      manifest.recipient === (this.#repository.key?.recipient ?? null) &&
      manifest.buckets.every((bucket) => allLayers(bucket).length < layersMax)
    );
  }

  /** Throws CallFailure if no bucket is available. */
  async #saveAll(
    writer: LayerWriter,
    description: Description,
    parent: RepositoryManifest | undefined,
  ): Promise<Required<Pick<RepositoryManifest, 'buckets' | 'missing'>>> {
    const names = description.configuration.buckets.map(({ name }) => name);
    const saved = new Map<string, LayeredBucket | undefined>();
    const failures = new Map<string, CallFailure>();
    // The first pass skips unavailable buckets, so that they don't delay the others. The second pass waits for them.
    for (const waitsForFirst of [false, true])
      for (const name of names.filter((one) => !saved.has(one))) {
        const failure = failures.get(name);
        if (failure !== undefined) this.#options.note(`retrying bucket ${name}: ${failure.message}`);
        const outcome = await this.#save(writer, name, description, parent, waitsForFirst);
        failures.delete(name);
        if (outcome instanceof CallFailure) failures.set(name, outcome);
        else saved.set(name, outcome);
      }
    const buckets = names.flatMap((name) => saved.get(name) ?? []);
    const [failure] = failures.values();
    if (buckets.length === 0 && failure !== undefined) throw failure;
    return { buckets, missing: [...failures].map(([name, { message }]) => ({ name, reason: message })) };
  }

  /** Returns `undefined` if the bucket has been deleted. Saving a part of it would record its other keys as removed. */
  async #save(
    writer: LayerWriter,
    name: string,
    description: Description,
    parent: RepositoryManifest | undefined,
    waitsForFirst: boolean,
  ): Promise<LayeredBucket | CallFailure | undefined> {
    const { signal, note, onProgress } = this.#options;
    const { partitions, mapNumber, incomplete } = description;
    const inherited = parent?.buckets.filter((one) => one.name === name).flatMap(allLayers) ?? [];
    const waits: ExportWaits = { waitsForFirst, mayWait: this.#mayWait };
    const position = writer.position;
    let hasStarted = false;
    try {
      for (let mayRetry = true; ; mayRetry = false) {
        const { lastPart, ...scanned } = await saveBucket(this.#repository, writer, {
          parts: this.#source.export(name, mapNumber, signal, waits),
          inherited,
          partitions,
          signal,
          onProgress(fraction, records) {
            hasStarted = true;
            onProgress(name, fraction, records);
          },
        });
        const saved = { name, ...scanned, isLocal: this.#source.isLocal };
        if (hasWholeTransactions(lastPart, isLinearizableIn(description, name)))
          return { ...saved, unproven: null };
        if (incomplete !== undefined) return { ...saved, unproven: incomplete };
        const failure = new TornBucket(lastPart.proof);
        if (!mayRetry || !failure.mayRetry) throw failure;
        note(`bucket ${name} is saved again from the start, because ${lastPart.proof?.reason}`);
      }
    } catch (error) {
      if (!(error instanceof BucketDeleted || error instanceof CallFailure)) throw error;
      await this.#discard(writer, position);
      if (error instanceof TornBucket) return error;
      if (error instanceof CallFailure) {
        if (waitsForFirst || hasStarted) this.#mayWait = false;
        return error;
      }
      note(`bucket ${name} was deleted during the backup, so it is not part of the backup`);
      return undefined;
    }
  }

  async #discard(writer: LayerWriter, position: number): Promise<void> {
    await writer.discard(position).catch((failure) => {
      if (!(failure instanceof CommandError)) throw failure;
      this.#options.note(`unused objects remain until their chain is pruned: ${failure.message}`);
    });
  }

  /**
   * A very slow run can outlast its chain. If the chain still can't expire once the manifest exists, any later pruning sees that
   * manifest, and deletes it before its data.
   */
  async #publish(chain: Chain, manifest: RepositoryManifest): Promise<ListedBackup> {
    const listed = await this.#repository.writeManifest(chain, manifest);
    if (!mayExpire(chain, await this.#backups())) return listed;
    await this.#repository.store.delete(listed.name);
    throw tooLate();
  }
}

function identityOf({ newest, nodes, takenFrom }: Claim, newId: string, begun: string): ClusterIdentity {
  const earlier = newest?.manifest.identity;
  return {
    id: earlier?.id ?? newId,
    nodes: updatedNodes(earlier?.nodes ?? {}, nodes),
    since: takenFrom === undefined ? earlier?.since : begun,
  };
}

function tooLate(): CommandError {
  return new CommandError(
    'this backup was discarded, because three newer full backups finished while it ran',
  );
}
