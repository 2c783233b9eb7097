/**
 * Runs the clients that work alongside the main workload: watchers, scanners, exporters, range deleters, lock holders, resenders,
 * plain stubs, historians, transactors, backups, TTL counters, a restorer, copies of disks, the monitors of regions, and the clients for quotas,
 * roles and small disks.
 */

import type { RunHistory, Violation } from '../checkers/history.ts';
import { Backups } from './backups.ts';
import { CompleteBackups } from './complete-backups.ts';
import { DiskCopies } from './disk-copies.ts';
import { Exporters } from './exporters.ts';
import { Historians } from './historians.ts';
import { LimitClients } from './limit-clients.ts';
import { LockHolders } from './lock-holders.ts';
import { PlainStubs } from './plain-stubs.ts';
import { RangeDeleters } from './range-deleters.ts';
import { RegionMonitors } from './region-monitors.ts';
import { Resenders } from './resenders.ts';
import { Restorer } from './restorer.ts';
import { Scanners } from './scanners.ts';
import { Transactors } from './transactors.ts';
import { TtlCounters } from './ttl-counters.ts';
import { Watchers, type WatchersDependencies } from './watchers.ts';

export class Onlookers {
  readonly limits: LimitClients;
  readonly backups: Backups;
  readonly completeBackups: CompleteBackups;
  readonly watchers: Watchers;
  readonly #scanners: Scanners;
  readonly #exporters: Exporters;
  readonly #rangeDeleters: RangeDeleters;
  readonly lockHolders: LockHolders;
  readonly #resenders: Resenders;
  readonly #plainStubs: PlainStubs;
  readonly historians: Historians;
  readonly #transactors: Transactors;
  readonly #ttlCounters: TtlCounters;
  readonly #restorer: Restorer;
  readonly #regionMonitors: RegionMonitors;
  readonly #diskCopies: DiskCopies;

  constructor(dependencies: WatchersDependencies) {
    this.limits = new LimitClients(dependencies);
    this.watchers = new Watchers(dependencies);
    this.#scanners = new Scanners(dependencies);
    this.#exporters = new Exporters(dependencies);
    this.#rangeDeleters = new RangeDeleters(dependencies);
    this.lockHolders = new LockHolders(dependencies);
    this.#resenders = new Resenders(dependencies);
    this.#plainStubs = new PlainStubs(dependencies);
    this.historians = new Historians(dependencies);
    this.#transactors = new Transactors(dependencies);
    this.backups = new Backups(dependencies);
    this.completeBackups = new CompleteBackups(dependencies);
    this.#ttlCounters = new TtlCounters(dependencies, dependencies.plan.ttlCounters);
    this.#restorer = new Restorer(dependencies);
    this.#regionMonitors = new RegionMonitors(dependencies);
    this.#diskCopies = new DiskCopies(dependencies);
  }

  start(): void {
    this.watchers.start();
    this.#scanners.start();
    this.#exporters.start();
    this.#rangeDeleters.start();
    this.lockHolders.start();
    this.#resenders.start();
    this.#plainStubs.start();
    this.historians.start();
    this.#transactors.start();
    this.backups.start();
    this.completeBackups.start();
    this.#ttlCounters.start();
    this.#restorer.start();
    this.#regionMonitors.start();
    this.limits.start();
    this.#diskCopies.start();
  }

  /** Resolves when no call is in flight. */
  async stop(): Promise<void> {
    this.#diskCopies.stop();
    await this.limits.stop();
    await this.watchers.stop();
    await this.#scanners.stop();
    await this.#exporters.stop();
    await this.#rangeDeleters.stop();
    await this.lockHolders.stop();
    await this.#resenders.stop();
    await this.#plainStubs.stop();
    await this.historians.stop();
    await this.#transactors.stop();
    await this.backups.stop();
    await this.completeBackups.stop();
    await this.#ttlCounters.stop();
    await this.#restorer.stop();
    await this.#regionMonitors.stop();
  }

  /** Checks each client's view against the replicas, which must have converged. */
  async end(history: RunHistory): Promise<readonly Violation[]> {
    return [
      ...(await this.watchers.end(history)),
      ...(await this.#scanners.end(history)),
      ...(await this.#exporters.end()),
      ...(await this.#rangeDeleters.end()),
      ...this.lockHolders.end(),
      ...this.#resenders.end(),
      ...(await this.#plainStubs.end()),
      ...(await this.historians.end(history.wallClocks?.errorMsMax ?? 0)),
      ...this.#transactors.end(),
      ...this.backups.end(),
      ...this.completeBackups.end(),
      ...this.#ttlCounters.end(),
      ...this.#restorer.end(),
      ...this.limits.end(),
      ...this.#regionMonitors.end(history),
      // This comes last, because it restarts a member.
      ...(await this.#diskCopies.end()),
    ];
  }
}
