/**
 * Finds what the slowest requests waited for, by joining the load generator's samples with the nodes' traces (`node-probe.ts`).
 * Each millisecond of a request is attributed to one cause, and the cause with the most time wins.
 */

/** A period in Unix milliseconds. */
export interface Span {
  readonly fromMs: number;
  readonly untilMs: number;
}

/** A slow event and its description, such as `garbage collection`. */
export interface NamedSpan extends Span {
  readonly name: string;
}

/** A period in which one event-loop iteration kept the thread busy. */
export interface Stall extends NamedSpan {
  /** The duration minus the time spent waiting for a core, as it would be on an idle machine. */
  readonly ownMs: number;
  /** The part of `ownMs` that was CPU time. */
  readonly cpuMs: number;
}

/** One node's activity. All lists are sorted by `fromMs`. */
export interface NodeHistory {
  /** The display name, such as `n1`. */
  readonly name: string;
  readonly stalls: readonly Stall[];
  /** Waits for the storage engine, from the first write in a batch until the batch was stored. */
  readonly commits: readonly NamedSpan[];
  /** Calls to other nodes. `name` is the name of the peer. */
  readonly calls: readonly NamedSpan[];
}

/** A request as measured by the client. */
export interface SlowRequest {
  readonly isWrite: boolean;
  /** The index of the node in the cluster. */
  readonly node: number;
  readonly dueMs: number;
  readonly sentMs: number;
  readonly respondedMs: number;
}

export interface CauseShare {
  readonly cause: string;
  /** The fraction of requests, from 0 to 1. */
  readonly share: number;
  /** The longest time that any request waited for this cause. */
  readonly longestMs: number;
  /** The request with that longest wait. */
  readonly example: SlowRequest;
}

const clientCause = 'the load generator, or all its connections were busy';
/** Caused by the machine, not by the node. */
export const noCoreCause = 'no core was free for the node';
const shortTurnsCause = 'queued behind other frames, over many short event-loop iterations';

/** Returns the main cause of a request's delay and its duration. `except` names a cause to ignore. */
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

/** Attributes time to events on the peers that were called. Returns the periods that remain unexplained. */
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

/** Returns the causes of all requests, most frequent first. */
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

/** The totals for all stalls with the same name. */
export interface StallSum {
  readonly name: string;
  readonly times: number;
  readonly cpuMs: number;
  readonly longestCpuMs: number;
}

/** Sums the CPU time of the stalls in a period by name, sorted by the longest single stall. */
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

/** Attributes a stall's running time to its activity, and its time waiting for a core to a separate cause. */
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

/** Counts the parts of `pieces` that overlap `spans` once each, and returns the remaining parts. */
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

/** Splits a period into the parts before, inside and after a span. */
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
