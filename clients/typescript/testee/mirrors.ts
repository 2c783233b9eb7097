/** The mirrors of a run, by the runner's names. */

import { type Client, type Mirror, textCodec } from '../src/index.ts';
import { base64, bytes, type Json, UnknownRequest } from './json.ts';

export class Mirrors {
  readonly #mirrors = new Map<string, { readonly mirror: Mirror<string>; readonly changes: Json[] }>();

  async open(client: Client, request: Json, signal: AbortSignal): Promise<Json> {
    const bucket = client.bucket(request['bucket'], { codec: textCodec });
    const mirror = await bucket.mirror(bytes(request['prefix']), { signal });
    const changes: Json[] = [];
    mirror.onChange((events) => changes.push(...events.map(entryJson)));
    this.#mirrors.set(request['mirror'], { mirror, changes });
    return {};
  }

  read(request: Json): Json {
    const { mirror, changes } = this.#named(request);
    const { key } = request;
    return {
      entries: mirror.entries().map(entryJson),
      changes,
      stale: mirror.staleSince !== undefined,
      value: key === undefined ? undefined : (mirror.get(bytes(key)) ?? null),
    };
  }

  close(request: Json): Json {
    this.#named(request).mirror.close();
    return {};
  }

  #named({ mirror }: Json): { readonly mirror: Mirror<string>; readonly changes: Json[] } {
    const found = this.#mirrors.get(mirror);
    if (found === undefined) throw new UnknownRequest(`no mirror "${mirror}"`);
    return found;
  }
}

function entryJson({ key, value }: { readonly key: string; readonly value?: string | undefined }): Json {
  return { key: base64(Buffer.from(key)), value: value ?? null };
}
