/**
 * Says what the slowest requests waited for. It takes what the load generator saw and what the nodes recorded of themselves
 * (`node-probe.ts`), and joins them by time: each millisecond of a request counts for one cause, and the cause with the most is its cause.
 */

/** Milliseconds since 1970. */
export interface Span {
  readonly fromMs: number;
  readonly untilMs: number;
}

/** Something that took long, and what it was: `garbage collection`. */
export interface NamedSpan extends Span {
  readonly name: string;
}

/** A time in which an event loop was busy with one turn. */
export interface Stall extends NamedSpan {
  /** Without the time in which the thread had no core: what it would take on a machine that is idle. */
  readonly ownMs: number;
  /** Of that, the thread computed. */
  readonly cpuMs: number;
}

/** What one node did. All lists ascend by `fromMs`. */
export interface NodeHistory {
  /** For people: `n1`. */
  readonly name: string;
  /** Times in which the event loop answered nobody. */
  readonly stalls: readonly Stall[];
  /** Writes that waited for the storage engine, from the first of a batch until all of it was stored. */
  readonly commits: readonly NamedSpan[];
  /** Calls to other nodes; `name` is that of the node. */
  readonly calls: readonly NamedSpan[];
}

/** A request as the client saw it. */
export interface SlowRequest {
  readonly isWrite: boolean;
  /** The place of the node in the cluster. */
  readonly node: number;
  readonly dueMs: number;
  readonly sentMs: number;
  readonly respondedMs: number;
}

/** One line of the answer. */
export interface CauseShare {
  readonly cause: string;
  /** Of the requests: 0 to 1. */
  readonly share: number;
  /** The most that one request waited for it. */
  readonly longestMs: number;
  /** The request that did. */
  readonly example: SlowRequest;
}

const clientCause = 'the load generator, or all its connections were busy';
/** The machine is to blame, and not the node. */
export const noCoreCause = 'no core was free for the node';
const shortTurnsCause = 'many short turns: other frames before it';

/** What one request waited for longest, and how long. `except`: a cause that does not count. */
export function causeOf(
  request: SlowRequest,
  nodes: readonly NodeHistory[],
  except?: string,
): { readonly cause: string; readonly ms: number } {
  const times = new Map<string, number>();
  const count = (cause: string, ms: number): void => {
    times.set(cause, (times.get(cause) ?? 0) + ms);
  };
  const { isWrite, dueMs, sentMs, respondedMs } = request;
  const node = nodes[request.node];
  count(clientCause, sentMs - dueMs);
  let rest: readonly Span[] = [{ fromMs: sentMs, untilMs: respondedMs }];
  if (node !== undefined) {
    rest = takeOutStalls(rest, node.stalls, count);
    if (isWrite) rest = takeOut(rest, node.commits, count);
    const unexplained: Span[] = [];
    for (const piece of rest) unexplained.push(...atPeers(piece, node, nodes, isWrite, count));
    rest = unexplained;
  }
  count(shortTurnsCause, lengthOf(rest));
  const [longest] = [...times]
    .filter(([cause]) => except === undefined || !cause.endsWith(except))
    .sort((a, b) => b[1] - a[1]);
  return { cause: longest?.[0] ?? shortTurnsCause, ms: longest?.[1] ?? 0 };
}

/** Counts what the asked peers did meanwhile. Returns the time in which no peer was asked, or none did anything long. */
function atPeers(
  piece: Span,
  node: NodeHistory,
  nodes: readonly NodeHistory[],
  isWrite: boolean,
  count: (cause: string, ms: number) => void,
): readonly Span[] {
  let rest: readonly Span[] = [piece];
  for (const call of overlapping(node.calls, piece)) {
    const peer = nodes.find(({ name }) => name === call.name);
    if (peer === undefined) continue;
    const atPeer = (cause: string, ms: number): void => count(`a peer: ${cause}`, ms);
    const [before, asked, after] = split(rest, call);
    let left = takeOutStalls(asked, peer.stalls, atPeer);
    if (isWrite) left = takeOut(left, peer.commits, atPeer);
    rest = [...before, ...left, ...after].sort((a, b) => a.fromMs - b.fromMs);
  }
  return rest;
}

/** The causes of all requests, the most frequent first. */
export function causesOf(
  requests: readonly SlowRequest[],
  nodes: readonly NodeHistory[],
  except?: string,
): readonly CauseShare[] {
  const byCause = new Map<string, { times: number; longestMs: number; example: SlowRequest }>();
  for (const request of requests) {
    const { cause, ms } = causeOf(request, nodes, except);
    const known = byCause.get(cause);
    if (known === undefined) byCause.set(cause, { times: 1, longestMs: ms, example: request });
    else {
      known.times++;
      if (ms > known.longestMs) Object.assign(known, { longestMs: ms, example: request });
    }
  }
  return [...byCause]
    .map(([cause, { times, ...rest }]) => ({ cause, share: times / requests.length, ...rest }))
    .sort((a, b) => b.share - a.share);
}

/** Everything of one name that stalled an event loop. */
export interface StallSum {
  readonly name: string;
  readonly times: number;
  readonly cpuMs: number;
  readonly longestCpuMs: number;
}

/** What kept the event loops busy within a time, by what the threads computed. What took longest at once comes first. */
export function stallsIn(span: Span, nodes: readonly NodeHistory[]): readonly StallSum[] {
  const sums = new Map<string, { times: number; cpuMs: number; longestCpuMs: number }>();
  for (const { name, cpuMs } of nodes.flatMap(({ stalls }) => overlapping(stalls, span))) {
    const sum = sums.get(name) ?? { times: 0, cpuMs: 0, longestCpuMs: 0 };
    sums.set(name, sum);
    sum.times++;
    sum.cpuMs += cpuMs;
    sum.longestCpuMs = Math.max(sum.longestCpuMs, cpuMs);
  }
  return [...sums].map(([name, sum]) => ({ name, ...sum })).sort((a, b) => b.longestCpuMs - a.longestCpuMs);
}

/** What a thread does is one cause of the time that it takes, and the lack of a core another. */
function takeOutStalls(
  pieces: readonly Span[],
  stalls: readonly Stall[],
  count: (cause: string, ms: number) => void,
): readonly Span[] {
  return takeOut(pieces, stalls, (name, ms, { fromMs, untilMs, ownMs }) => {
    const own = (ms * ownMs) / (untilMs - fromMs);
    count(name, own);
    count(noCoreCause, ms - own);
  });
}

/** Counts the parts of `pieces` that lie in `spans`, each part once, and returns the others. */
function takeOut<Each extends NamedSpan>(
  pieces: readonly Span[],
  spans: readonly Each[],
  count: (cause: string, ms: number, span: Each) => void,
): readonly Span[] {
  let rest = pieces;
  const [first, last] = [pieces[0], pieces.at(-1)];
  if (first === undefined || last === undefined) return rest;
  for (const span of overlapping(spans, { fromMs: first.fromMs, untilMs: last.untilMs })) {
    const [before, within, after] = split(rest, span);
    if (within.length > 0) count(span.name, lengthOf(within), span);
    rest = [...before, ...after];
  }
  return rest;
}

/** What lies before a span, in it, and after it. */
function split(
  pieces: readonly Span[],
  { fromMs, untilMs }: Span,
): readonly [before: readonly Span[], within: readonly Span[], after: readonly Span[]] {
  const cut = (least: number, most: number): readonly Span[] =>
    pieces
      .map((piece) => ({
        fromMs: Math.max(piece.fromMs, least),
        untilMs: Math.min(piece.untilMs, most),
      }))
      .filter((piece) => piece.untilMs > piece.fromMs);
  return [
    cut(Number.NEGATIVE_INFINITY, fromMs),
    cut(fromMs, untilMs),
    cut(untilMs, Number.POSITIVE_INFINITY),
  ];
}

function overlapping<Each extends Span>(spans: readonly Each[], { fromMs, untilMs }: Span): readonly Each[] {
  return spans.filter((span) => span.fromMs < untilMs && span.untilMs > fromMs);
}

function lengthOf(pieces: readonly Span[]): number {
  return pieces.reduce((sum, { fromMs, untilMs }) => sum + untilMs - fromMs, 0);
}
