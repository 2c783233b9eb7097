/** How a person or a program is told of a failed call, and what to do about it. */

import { errorReasonToJSON } from '../../gen/kindred/v1/types.ts';
import type { CallFailure } from '../client/failure.ts';
import { toBase64Url } from './bytes-text.ts';
import { formatDurationMs } from './duration-text.ts';
import { clusterCommand, keyCommand, type RepeatedFlags, shellWord } from './suggested-command.ts';

/** The JSON answer of a failed call. */
export function failureJson(failure: CallFailure): object {
  const { detail } = failure;
  return {
    error: {
      message: failure.message,
      code: failure.code,
      reason: failure.reason,
      outcome: failure.outcome,
      endpoint: failure.endpoint,
      safeToRetry: detail?.safeToRetry ?? failure.outcome !== 'unknown',
      ...(detail !== undefined && {
        required: detail.required,
        alive: detail.alive,
        answered: detail.answered,
        failures: detail.failures.map((one) => ({
          node: one.nodeId,
          reason: errorReasonToJSON(one.reason).replace(/^ERROR_REASON_/, ''),
        })),
        field: detail.field,
        context: toBase64Url(detail.context),
        retryAfterMs: failure.retryAfterMs ?? null,
      }),
    },
  };
}

/** What the failed command was about, for the commands that the text suggests. */
export interface FailedCommand {
  readonly flags: RepeatedFlags;
  /** KEY, as it was typed. */
  readonly key?: string | undefined;
  /** The id of the write that was sent. */
  readonly requestId?: string | undefined;
  /** What to do after an unknown outcome, of a command that writes no key. */
  readonly whenUnknown?: string | undefined;
}

/** The failure for people: what happened, what became of the write, and what to do. */
export function failureText(failure: CallFailure, command: FailedCommand): string {
  const { detail } = failure;
  const reason = failure.reason === 'UNSPECIFIED' ? '' : failure.reason;
  const labels = [failure.code, reason].filter(Boolean).join(', ');
  const lines = [`error: ${messageText(failure)} [${[labels, failure.endpoint].filter(Boolean).join('; ')}]`];
  if (detail !== undefined && detail.required > 0) {
    lines.push(`  replicas: ${detail.required} needed, ${detail.alive} up, ${detail.answered} answered`);
  }
  for (const one of detail?.failures ?? []) {
    lines.push(`  ${one.nodeId}: ${errorReasonToJSON(one.reason).replace(/^ERROR_REASON_/, '')}`);
  }
  const writesKey = command.whenUnknown === undefined;
  if (failure.outcome === 'not-applied') {
    const what = writesKey ? 'nothing was written, and nothing will appear' : 'the cluster is as it was';
    lines.push(`  outcome: NOT APPLIED: ${what}`);
  }
  if (failure.outcome === 'unknown')
    lines.push(
      `  outcome: UNKNOWN: the ${writesKey ? 'write' : 'change'} may have happened, or may appear later`,
    );
  const advices = [
    adviceFor(failure, command),
    // The cluster has forgotten the request id, so another retry would get the same error.
    failure.outcome === 'unknown' && failure.reason !== 'REQUEST_FORGOTTEN'
      ? (command.whenUnknown ?? againAdvice(command.requestId))
      : undefined,
  ].filter((text) => text !== undefined);
  if (advices.length > 0) lines.push(`  what to do: ${advices.join('; ')}`);
  if (detail !== undefined && detail.context.length > 0)
    lines.push(`  context: ${toBase64Url(detail.context)}`);
  return `${lines.join('\n')}\n`;
}

/** What the fields of requests are called on the command line. */
const FLAG_OF_FIELD: ReadonlyMap<string, string> = new Map([
  ['key', 'KEY'],
  ['key.key', 'KEY'],
  ['key.bucket', '--bucket'],
  ['key.group', '--group'],
  ['key.group_key', 'KEY'],
  ['range.group', '--group'],
  ['name', 'NAME'],
  ['condition.data', '--if-value'],
  ['value', 'VALUE'],
  ['value.data', 'VALUE'],
  ['value.content_type', '--content-type'],
  ['value.metadata', '--metadata'],
  ['context', '--context'],
  ['blind', '--blind'],
  ['ttl', '--ttl'],
  ['keep_expiry', '--keep-ttl'],
  ['never', '--never'],
  ['options.consistency', '--level'],
  ['options.replicas', '--replicas'],
  ['options.durability', '--durability'],
  ['options.handoff', '--handoff'],
  ['options.request_id', '--request-id'],
  ['options.min_context', '--min-context'],
  ['options.fallback', '--fallback'],
  ['options.on_conflict', '--on-conflict'],
]);

/** The message, with what a reader of the command line does not know said in its own words. */
function messageText(failure: CallFailure): string {
  if (failure.reason === 'BUCKET_UNKNOWN') return failure.message.replace(/: name one of ListBuckets.*$/, '');
  const field = /^([a-z_]+(?:\.[a-z_]+)*): /.exec(failure.message)?.[1];
  const flag = field === undefined ? undefined : FLAG_OF_FIELD.get(field);
  return flag === undefined || field === undefined
    ? failure.message
    : `${flag}${failure.message.slice(field.length)}`;
}

/** Names the argument to correct. Other fields mean nothing on the command line, and their messages carry their own advice. */
function correctionOf({ detail }: CallFailure): string | undefined {
  const flag = FLAG_OF_FIELD.get(detail?.field ?? '');
  return flag === undefined ? undefined : `correct ${flag}`;
}

/** A weaker level can't help if no replica is up, or if the bucket has no weaker level. */
function mayUseWeakerLevel({ detail, message }: CallFailure): boolean {
  return (detail?.alive ?? 0) > 0 && message.includes('weaker level');
}

const earlierRelease =
  'that node runs an earlier release that does not support this command. Upgrade it, or name another node with --endpoint';

/** Whether something else listens there: the HTTP port breaks the protocol, the peer port knows none of our methods. */
function isForeignPort({ code, reason, message }: CallFailure): boolean {
  return (
    (reason === 'CONNECTION' && /Protocol error|Parse Error/i.test(message)) ||
    (code === 'UNIMPLEMENTED' && message.includes('peer port'))
  );
}

function notClientPort({ endpoint }: CallFailure): string {
  return (
    `${endpoint} is not a client port, but perhaps the peer or HTTP port of a node: ` +
    'name the client port with --endpoint host:port (7400 where nothing else is configured)'
  );
}

function againAdvice(requestId: string | undefined): string {
  return requestId === undefined
    ? 'read the key, and write again if needed'
    : `send it again with --request-id ${requestId}: then it counts once`;
}

/** What helps against the reason. `undefined`: nothing but what helps against every unknown outcome. */
function adviceFor(failure: CallFailure, { flags, key }: FailedCommand): string | undefined {
  const aboutKey = (name: string): string =>
    key === undefined ? `kindred ${name} KEY` : keyCommand(name, key, flags);
  const nodesDown = `see which nodes are down (${clusterCommand(flags, 'status')})`;
  switch (failure.reason) {
    case 'CONNECTION':
      return connectionAdvice(failure);
    case 'NOT_ENOUGH_REPLICAS':
      return (
        nodesDown + (mayUseWeakerLevel(failure) ? ', or ask for less (--level one)' : ', and start them')
      );
    case 'REPLICA_FAILURE':
      return failure.outcome === 'unknown' ? undefined : `${nodesDown}, and try again`;
    case 'CONTEXT_NOT_REACHED':
      return failure.outcome === 'not-a-write'
        ? 'try again shortly, or read at a higher level (--level all)'
        : `${nodesDown}, and try again`;
    case 'CONTEXT_INVALID':
      return `take a fresh context of this very key: ${aboutKey('get')} --json`;
    case 'RESUME_INVALID':
      return 'begin again without --resume, or give the token with the same bucket, bounds and options';
    case 'CONFLICT':
      // A linearizable key has one version, so there is nothing to resolve.
      return failure.message.includes('since the context')
        ? `read the current value (${aboutKey('get')}), and write again with the context below`
        : `merge the versions: ${aboutKey('resolve')}`;
    case 'TYPE_MISMATCH':
      return `use another key, or delete this one first: ${aboutKey('delete')}`;
    case 'REQUEST_FORGOTTEN':
      return `read the key to see whether the write was applied: ${aboutKey('get')}`;
    case 'NOT_READY':
      return `check that all nodes are up and upgraded: ${clusterCommand(flags, 'status')}`;
    case 'OPERATION_RUNNING':
      return `wait for it to finish, or cancel it: ${clusterCommand(flags, 'repair', '--cancel')}`;
    case 'KEY_EXISTS':
      return 'give the context below with --context to replace it, or --blind overwrite';
    case 'TOO_MANY_SIBLINGS':
      return `merge the versions: ${aboutKey('resolve')}; a put with the context below is never refused`;
    case 'REQUEST_ID_REUSED':
      return 'leave --request-id out, or send exactly what was sent with it before';
    case 'NODE_OVERLOADED': {
      const afterMs = failure.retryAfterMs;
      return `try again${afterMs === undefined ? ' later' : ` after ${formatDurationMs(afterMs)}`}, or another node`;
    }
    case 'DISK_FULL':
      return 'free space on that node, or write through another one';
    case 'STORAGE_FAILED':
      return 'look at the log of that node; the other replicas still serve';
    case 'NODE_DRAINING':
      return 'ask another node (--endpoint)';
    case 'BUCKET_UNKNOWN':
      return `see which there are (${clusterCommand(flags, 'buckets')}), or create it: ${clusterCommand(flags, 'bucket', 'create', 'NAME')}`;
    case 'TOO_LARGE':
      if (failure.detail === undefined) return 'send less: a value has at most 1 MiB';
      return correctionOf(failure);
    case 'INVALID_REQUEST':
      if (failure.code === 'UNIMPLEMENTED') return earlierRelease;
      if (failure.detail?.field === 'condition' && failure.message.includes('conflict_policy')) {
        const create = clusterCommand(
          flags,
          'bucket',
          'create',
          'NAME',
          '--set',
          'conflict_policy=linearizable',
        );
        return `create a linearizable bucket (${create}), and write to it with --bucket NAME`;
      }
      return correctionOf(failure);
    default:
      return adviceWithoutReason(failure);
  }
}

function connectionAdvice(failure: CallFailure): string | undefined {
  if (failure.proxyVariable !== undefined) return proxyAdvice(failure.endpoint, failure.proxyVariable);
  if (isForeignPort(failure)) return notClientPort(failure);
  if (failure.outcome === 'unknown') return undefined;
  // It says itself what to do.
  if (failure.isMistake) return undefined;
  if (/name cannot be resolved/.test(failure.message))
    return `correct the host name in ${failure.endpoint}, or name another node with --endpoint host:port`;
  return `is a node running at ${failure.endpoint}? Start one (kindred dev), or name others with --endpoint host:port,host:port`;
}

/** A retry fails the same way after these codes. Their messages say what to do. */
const PERMANENT_CODES =
  /^(FAILED_PRECONDITION|UNAUTHENTICATED|PERMISSION_DENIED|NOT_FOUND|INVALID_ARGUMENT)$/;

function adviceWithoutReason(failure: CallFailure): string | undefined {
  if (failure.proxyVariable !== undefined) return proxyAdvice(failure.endpoint, failure.proxyVariable);
  if (failure.code === 'INTERNAL' && failure.detail !== undefined)
    return "look for the incident in that node's log";
  if (failure.outcome === 'unknown') return undefined;
  if (isForeignPort(failure)) return notClientPort(failure);
  if (failure.code === 'UNIMPLEMENTED') return earlierRelease;
  if (PERMANENT_CODES.test(failure.code)) return undefined;
  return failure.code === 'DEADLINE_EXCEEDED'
    ? 'try again, or allow more time with --timeout (a node gives up after its timeouts.request_ms_max, 10s by default)'
    : 'try again';
}

/** gRPC takes `no_grpc_proxy` for `no_proxy` where both are set. */
function proxyAdvice(endpoint: string, variable: string): string {
  const host = endpoint.replace(/:\d+$/, '').replace(/^\[|\]$/g, '');
  const list = process.env['no_grpc_proxy'] ? 'no_grpc_proxy' : 'no_proxy';
  const others = process.env[list] ? `"$${list},${host}"` : shellWord(host);
  return `the call went through the HTTP proxy of $${variable}. To reach the node directly: export ${list}=${others}`;
}
