/** Collects spans from OTLP JSON, and shows a trace as a tree. */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';

type OtlpAttributes = readonly { readonly key: string; readonly value: object }[];

interface OtlpSpan {
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId?: string;
  readonly traceState?: string;
  readonly name: string;
  readonly kind: number;
  readonly startTimeUnixNano: string;
  readonly endTimeUnixNano: string;
  readonly attributes?: OtlpAttributes;
  readonly status?: { readonly code?: number };
}

interface OtlpRequest {
  readonly resourceSpans: readonly {
    readonly resource: { readonly attributes: OtlpAttributes };
    readonly scopeSpans: readonly { readonly spans: readonly OtlpSpan[] }[];
  }[];
}

export interface ReceivedSpan extends Omit<OtlpSpan, 'attributes'> {
  /** The node's ID, or the service name of another program. */
  readonly source: string;
  readonly attributes: Readonly<Record<string, unknown>>;
  readonly resource: Readonly<Record<string, unknown>>;
}

export interface Parent {
  readonly traceId: string;
  readonly spanId: string;
  readonly traceparent: string;
}

export function newParent(flags = '01'): Parent {
  const traceId = randomBytes(16).toString('hex');
  const spanId = randomBytes(8).toString('hex');
  return { traceId, spanId, traceparent: `00-${traceId}-${spanId}-${flags}` };
}

export class ReceivedSpans {
  readonly all: ReceivedSpan[] = [];
  /** Everything that was received, unparsed. */
  text = '';

  add(json: string): void {
    this.text += json;
    for (const { resource: described, scopeSpans } of (JSON.parse(json) as OtlpRequest).resourceSpans) {
      const resource = recordOf(described.attributes);
      const source = String(resource['service.instance.id'] ?? resource['service.name']);
      for (const span of scopeSpans.flatMap(({ spans }) => spans))
        this.all.push({ ...span, source, resource, attributes: recordOf(span.attributes) });
    }
  }

  of({ traceId }: Pick<Parent, 'traceId'>): ReceivedSpan[] {
    return this.all.filter((span) => span.traceId === traceId);
  }

  /** Returns one line for each descendant of `parent`, indented by its depth. Siblings are sorted by their text. */
  tree(parent: Pick<Parent, 'traceId' | 'spanId'>): string {
    return this.of(parent)
      .filter(({ parentSpanId }) => parentSpanId === parent.spanId)
      .map((span) => {
        const { 'kindred.peer': peer, 'error.type': error } = span.attributes;
        const target = peer !== undefined && span.kind !== serverKind ? ` to ${peer}` : '';
        const line = `${span.source} ${span.name.replace(/^kindred\.v1\./, '')}${target}`;
        return `${line}${error === undefined ? '' : ` (${error})`}\n${this.tree(span).replace(/^(?=.)/gm, '  ')}`;
      })
      .sort()
      .join('');
  }
}

const serverKind = 2;

function recordOf(attributes: OtlpAttributes = []): Record<string, unknown> {
  return Object.fromEntries(attributes.map(({ key, value }) => [key, Object.values(value)[0]]));
}

export interface JsonReceiver extends Disposable {
  readonly url: string;
  readonly spans: ReceivedSpans;
  readonly headers: IncomingHttpHeaders[];
}

/** Starts a receiver for the `http/json` protocol. If `hangs` is true, it never responds. */
export async function startJsonReceiver(hangs = false): Promise<JsonReceiver> {
  const spans = new ReceivedSpans();
  const headers: IncomingHttpHeaders[] = [];
  const server = createServer((request, response) => {
    headers.push(request.headers);
    text(request).then(
      (json) => {
        spans.add(json);
        if (!hangs) response.end('{}');
      },
      // A node was killed during an export.
      () => response.destroy(),
    );
  }).listen(0, '127.0.0.1');
  // Closing an idle connection could race with the next export, whose spans would be lost.
  server.keepAliveTimeout = 0;
  await once(server, 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { url, spans, headers, [Symbol.dispose]: () => server.close().closeAllConnections() };
}
