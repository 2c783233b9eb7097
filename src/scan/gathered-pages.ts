/** Combines concurrent page requests to one replica into a single call, because a scan reads thousands of small partitions. */

import type { PageClient, PageRequest, PageResponse, PagesClient } from './partition-pages.ts';

interface WantedPage {
  readonly request: PageRequest;
  readonly mapVersion: number;
  readonly answered: (response: PageResponse) => void;
  readonly failed: (error: unknown) => void;
}

export class GatheredPages implements PageClient {
  readonly #replica: PagesClient;
  #wanted: WantedPage[] = [];

  constructor(replica: PagesClient) {
    this.#replica = replica;
  }

  read(request: PageRequest, mapVersion: number): Promise<PageResponse> {
    return new Promise((responded, failed) => {
      this.#wanted.push({ request, mapVersion, answered: responded, failed });
      if (this.#wanted.length === 1) queueMicrotask(() => this.#askAll());
    });
  }

  #askAll(): void {
    const wanted = this.#wanted;
    this.#wanted = [];
    let alike: WantedPage[] = [];
    for (const page of wanted) {
      const [first] = alike;
      if (first !== undefined && !mayJoin(first, alike.at(-1) as WantedPage, page)) {
        void this.#ask(alike);
        alike = [];
      }
      alike.push(page);
    }
    void this.#ask(alike);
  }

  async #ask(wanted: readonly WantedPage[]): Promise<void> {
    try {
      await this.#askOnce(wanted);
    } catch (error) {
      // An exception here indicates a bug. Fail the pending requests, so that the error reaches the scan.
      for (const { failed } of wanted) failed(error);
    }
  }

  async #askOnce(wanted: readonly WantedPage[]): Promise<void> {
    const [{ request, mapVersion }] = wanted as [WantedPage];
    const { partition: _, ...alike } = request;
    const partitions = wanted.map((page) => page.request.partition);
    const response = await this.#replica.read({ ...alike, partitions }, mapVersion);
    if (response.kind === 'failed') {
      // After a storage error, retry each partition separately. An unreadable block in one partition must not
      // make this replica fail for the others.
      if (response.reason === 'storage-failed' && wanted.length > 1)
        for (const page of wanted) void this.#ask([page]);
      else for (const { answered: responded } of wanted) responded(response);
      return;
    }
    const { pages } = response;
    for (const [at, page] of pages.entries()) wanted[at]?.answered({ kind: 'page', page });
    const rest = wanted.slice(pages.length);
    if (rest.length === 0) return;
    // If only one page came back, the partitions are large, so request the rest individually.
    if (pages.length === 1) for (const page of rest) void this.#ask([page]);
    else void this.#ask(rest);
  }
}

function mayJoin(first: WantedPage, last: WantedPage, next: WantedPage): boolean {
  const [one, other] = [first.request, next.request];
  return (
    first.mapVersion === next.mapVersion &&
    one.ownerClass === other.ownerClass &&
    one.range === other.range &&
    one.content === other.content &&
    one.withDeleted === other.withDeleted &&
    one.withDependent === other.withDependent &&
    one.recordsMax === other.recordsMax &&
    last.request.partition < other.partition
  );
}
