/** Serves `GET /playground/state` and `POST /playground/actions`. */

import type { IncomingMessage, ServerResponse } from 'node:http';
import { text } from 'node:stream/consumers';
import * as z from 'zod';
import { duplicateProblem, duplicatesIn } from '../../http-api/exact-json.ts';
import { Rejection, sendProblem } from '../../http-api/problem.ts';
import { NODES_MAX } from '../../supervisor/port-plan.ts';
import { CallFailure } from '../../toolkit/client/failure.ts';
import { UsageError } from '../../toolkit/output/terminal.ts';
import type { AdminCheck } from './admin-check.ts';
import type { Playground } from './playground.ts';
import {
  type Action,
  DELAY_MS_MAX,
  LOAD_RATE_MAX,
  NODE_ACTIONS,
  type StateResponse,
} from './playground-state.ts';
import { sendUnknownOutcome } from './proxy-failure.ts';

const bodyBytesMax = 4096;
const nodeId = z.string().max(64);
const actionSchema: z.ZodType<Action> = z.discriminatedUnion('kind', [
  z.strictObject({ kind: z.enum(NODE_ACTIONS), node: nodeId }),
  z.strictObject({ kind: z.enum(['heal', 'conflict']) }),
  z.strictObject({ kind: z.literal('add'), region: nodeId.optional() }),
  z.strictObject({ kind: z.literal('delay'), ms: z.int().min(0).max(DELAY_MS_MAX) }),
  z.strictObject({ kind: z.literal('cut'), nodes: z.array(nodeId).min(1).max(NODES_MAX) }),
  z.strictObject({ kind: z.literal('load'), rate: z.int().min(0).max(LOAD_RATE_MAX) }),
]);

/**
 * The actions that an unverified caller may perform. If no node is running, a new caller can't be
 * authenticated, and may only start or resume nodes.
 */
const recoveryActions: readonly Action['kind'][] = ['start', 'resume'];

export interface ControlParts {
  readonly playground: Playground;
  readonly admins: AdminCheck;
}

export async function serveControl(
  parts: ControlParts,
  path: string,
  response: ServerResponse,
): Promise<void> {
  const method = { '/playground/state': 'GET', '/playground/actions': 'POST' }[path];
  if (method === undefined)
    return sendError(response, 404, 'not found; try /playground/state or /playground/actions');
  if (response.req.method !== method)
    return sendError(response.setHeader('allow', method), 405, `use ${method}`);
  if (method === 'POST') return await serveAction(parts, response.req, response);
  const verdict = await parts.admins.recent(response.req.headers.authorization);
  const state: StateResponse = verdict.kind === 'denied' ? verdict : parts.playground.look();
  // Hide the timeline from an unverified caller, because the timeline contains key names.
  sendJson(response, verdict.kind === 'unknown' ? { ...state, events: [] } : state);
}

async function serveAction(
  { playground, admins }: ControlParts,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  // A page from another origin can't send this content type without a preflight request, which this server never approves.
  if (!/^application\/json\s*(;|$)/i.test(request.headers['content-type'] ?? ''))
    return sendError(response, 415, 'the content type must be application/json');
  if (!(Number(request.headers['content-length']) <= bodyBytesMax))
    return sendError(response, 413, `the request must have a Content-Length of at most ${bodyBytesMax}`);
  const parsed = parseAction(await text(request));
  if (typeof parsed === 'string') return sendError(response, 400, parsed);
  const verdict = await admins.current(request.headers.authorization);
  if (verdict.kind === 'denied') return sendError(response, 403, verdict.problem);
  if (verdict.kind === 'unknown' && !recoveryActions.includes(parsed.kind))
    return sendError(response, 503, 'no node can check your permissions. Start or resume a node first');
  try {
    sendJson(response, await playground.actions.perform(parsed));
  } catch (error) {
    if (error instanceof UsageError) sendError(response, 400, error.message);
    // Only the `conflict` action can fail with a `CallFailure`, and some of its writes may have been applied.
    else if (error instanceof CallFailure) sendUnknownOutcome(response, error.message);
    else throw error;
  }
}

/** Returns the parsed action, or an error message. */
function parseAction(body: string): Action | string {
  try {
    const { data, error } = actionSchema.safeParse(JSON.parse(body));
    const [duplicate] = duplicatesIn(Buffer.from(body));
    if (duplicate !== undefined) return `the body ${duplicateProblem(duplicate)}`;
    return (
      data ??
      `invalid action: ${error.issues.map(({ path, message }) => `${path.join('.') || 'body'}: ${message}`).join('; ')}`
    );
  } catch (error) {
    return `the body is not valid JSON: ${(error as Error).message}`;
  }
}

function sendError(
  response: ServerResponse,
  status: ConstructorParameters<typeof Rejection>[0],
  problem: string,
): void {
  sendProblem(response, new Rejection(status, problem));
}

function sendJson(response: ServerResponse, body: object): void {
  response.writeHead(200, {
    'content-type': 'application/json',
    'cache-control': 'no-store',
  });
  response.end(JSON.stringify(body));
}
