/** Formats a failed call as JSON, or as text with advice. */

import { hasPhrase } from '../../core/released-messages.ts';
import { shellWord } from '../../core/shell-words.ts';
import { DEFAULT_ENDPOINT } from '../client/endpoint-list.ts';
import { type CallFailure, reasonName } from '../client/failure.ts';
import { noProxyVariable } from '../client/proxy.ts';
import { toBase64Url } from './bytes-text.ts';
import { formatDurationMs } from './duration-text.ts';
import { clusterCommand, keyCommand, type RepeatedFlags } from './suggested-command.ts';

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
        region: detail.region,
        failures: detail.failures.map((one) => ({
          node: one.nodeId,
          reason: reasonName(one),
        })),
        field: detail.field,
        context: toBase64Url(detail.context),
        retryAfterMs: failure.retryAfterMs ?? null,
      }),
    },
  };
}

/** Details of the failed command, used to build the follow-up commands that an error message suggests. */
export interface FailedCommand {
  readonly flags: RepeatedFlags;
  /** KEY, as it was typed. */
  readonly key?: string | undefined;
  readonly requestId?: string | undefined;
  /** The advice for an unknown outcome, for commands that don't write a key. */
  readonly whenUnknown?: string | undefined;
  /** Replaces the statement that nothing was changed. */
  readonly whenNotApplied?: string | undefined;
}

/** Describes the error, the outcome of the write, and what to do next. */
export function failureText(failure: CallFailure, command: FailedCommand): string {
  const { detail } = failure;
  const reason = failure.reason === 'UNSPECIFIED' ? '' : failure.reason;
  const labels = [failure.code, reason].filter(Boolean).join(', ');
  const lines = [`error: ${messageText(failure)} [${[labels, failure.endpoint].filter(Boolean).join('; ')}]`];
  if (detail !== undefined && detail.required > 0) {
    const { required, alive, answered, region } = detail;
    lines.push(
      region === undefined
        ? `  replicas: ${required} required, ${alive} up, ${answered} responded`
        : `  replicas in region ${region}: ${required} required, ${answered} responded`,
    );
  }
  for (const one of detail?.failures ?? []) {
    lines.push(`  ${one.nodeId}: ${reasonName(one)}`);
  }
  const writesKey = command.whenUnknown === undefined;
  if (failure.outcome === 'not-applied') {
    const what = writesKey
      ? 'nothing was written, and nothing will be written later'
      : 'the cluster is unchanged';
    lines.push(`  outcome: NOT APPLIED: ${command.whenNotApplied ?? what}`);
  }
  if (failure.outcome === 'unknown')
    lines.push(
      `  outcome: UNKNOWN: the ${writesKey ? 'write' : 'change'} may have been applied, or may be applied later`,
    );
  const advices = [
    adviceFor(failure, command),
    // The cluster has forgotten the request ID, so another retry would get the same error.
    failure.outcome === 'unknown' && failure.reason !== 'REQUEST_FORGOTTEN'
      ? (command.whenUnknown ?? againAdvice(command.requestId))
      : undefined,
  ].filter((text) => text !== undefined);
  if (advices.length > 0) lines.push(`  what to do: ${advices.join('; ')}`);
  if (detail !== undefined && detail.context.length > 0)
    lines.push(`  context: ${toBase64Url(detail.context)}`);
  return `${lines.join('\n')}\n`;
}

/** The command-line name of each request field. */
const FLAG_OF_FIELD: ReadonlyMap<string, string> = new Map([
  ['key', 'KEY'],
  ['consistency', '--level'],
  ['key.key', 'KEY'],
  ['key.bucket', '--bucket'],
  ['key.group', '--group'],
  ['key.group_key', 'KEY'],
  ['range.bucket', '--bucket'],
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
  ['at', '--at'],
  ['to', '--to'],
  ['written_before', '--written-before'],
  ['without_node_ids', '--without'],
]);

/** Returns the message with API names replaced by their command-line equivalents. */
function messageText(failure: CallFailure): string {
  if (failure.reason === 'BUCKET_UNKNOWN')
    return failure.message.replace(/: (call|name one of) ListBuckets.*$/, '');
  const field = /^([a-z_]+(?:\.[a-z_]+)*): /.exec(failure.message)?.[1];
  const flag = field === undefined ? undefined : FLAG_OF_FIELD.get(field);
  return flag === undefined || field === undefined
    ? failure.message
    : `${flag}${failure.message.slice(field.length)}`;
}

/**
 * Tells the user which argument to fix. Returns undefined if the rejected field has no command-line equivalent, because the error
 * message then includes its own advice.
 */
function correctionOf({ detail }: CallFailure): string | undefined {
  const flag = FLAG_OF_FIELD.get(detail?.field ?? '');
  return flag === undefined ? undefined : `correct ${flag}`;
}

const earlierRelease =
  'that node runs an earlier release that does not support this command. Upgrade it, or choose another node with --endpoint';

/** Detects a call to the wrong port. A node's HTTP port causes a protocol error, and its peer port has no client methods. */
function isForeignPort({ code, reason, message }: CallFailure): boolean {
  return (
    (reason === 'CONNECTION' && /Protocol error|Parse Error/i.test(message)) ||
    (code === 'UNIMPLEMENTED' && hasPhrase(message, 'peer-port'))
  );
}

function notClientPort({ endpoint }: CallFailure): string {
  return (
    `${endpoint} is not a client port; it may be a node's peer or HTTP port. ` +
    'Specify the client port (7400 by default) with --endpoint host:port'
  );
}

function againAdvice(requestId: string | undefined): string {
  return requestId === undefined
    ? 'read the key, and retry the write if necessary'
    : `retry with --request-id ${shellWord(requestId)}, so that the write is applied only once`;
}

/** Suggests the command that cancels the operation whose ID is in the message. No command cancels a barrier. */
function cancelAdvice({ message }: CallFailure, flags: FailedCommand['flags']): string | undefined {
  const [, id, kind] = /: ((delete|repair)-\S+)\. /.exec(message) ?? [];
  if (id === undefined) return undefined;
  const command =
    kind === 'delete'
      ? clusterCommand(flags, 'delete', '--cancel', id)
      : clusterCommand(flags, 'repair', '--cancel');
  return `wait for it to finish, or cancel it: ${command}`;
}

/** Returns advice that is specific to the failure's reason, if there is any. */
function adviceFor(failure: CallFailure, { flags, key }: FailedCommand): string | undefined {
  const aboutKey = (name: string): string =>
    key === undefined ? `kindred ${name} KEY` : keyCommand(name, key, flags);
  const nodesDown = `check which nodes are down (${clusterCommand(flags, 'status')})`;
  switch (failure.reason) {
    case 'CONNECTION':
      return connectionAdvice(failure);
    case 'NOT_ENOUGH_REPLICAS':
      if (failure.detail?.remedy === 'use-other-region')
        return `${nodesDown}. To work without region ${failure.detail.region}, use a node in another region with ${key === undefined ? '--local or ' : ''}--level local-quorum`;
      // If the level isn't regional, the error doesn't show whether the cluster has regions. The advice
      // therefore covers both cases.
      return failure.detail?.remedy === 'use-weaker-level'
        ? `${nodesDown}, or use a weaker level (--level local-quorum if the bucket spans regions and this node's region has a majority of its replicas up; otherwise --level one)`
        : `${nodesDown}, and start them`;
    case 'REPLICA_FAILURE':
      return failure.outcome === 'unknown' ? undefined : `${nodesDown}, and try again`;
    case 'CONTEXT_NOT_REACHED':
      return failure.outcome === 'not-a-write'
        ? 'try again shortly, or read at a stronger level (--level all)'
        : `${nodesDown}, and try again`;
    case 'CONTEXT_INVALID':
      return `get a new context for this key: ${aboutKey('get')} --json`;
    case 'RESUME_INVALID':
      return 'start over without --resume, or use the token with its original bucket, range and options';
    case 'CONFLICT':
      // A linearizable key has one version, so there is nothing to resolve.
      return failure.detail?.remedy === 'read-again'
        ? `read the current value (${aboutKey('get')}), and write again with the context below`
        : `resolve the siblings: ${aboutKey('resolve')}`;
    case 'TYPE_MISMATCH':
      return `use another key, or delete this one first: ${aboutKey('delete')}`;
    case 'REQUEST_FORGOTTEN':
      return `read the key to see whether the write was applied: ${aboutKey('get')}`;
    case 'OPERATION_RUNNING':
      return cancelAdvice(failure, flags);
    case 'KEY_EXISTS':
      return 'to replace the value, pass the context below with --context, or use --blind overwrite';
    case 'TOO_MANY_SIBLINGS':
      return `resolve the siblings: ${aboutKey('resolve')}; a put with the context below is always accepted`;
    case 'REQUEST_ID_REUSED':
      return 'to retry, send the original value and TTL. For a new write, omit --request-id';
    case 'NODE_OVERLOADED': {
      const afterMs = failure.retryAfterMs;
      const retry = `try again ${afterMs === undefined ? 'later' : `after ${formatDurationMs(afterMs)}`}`;
      // A busy key is just as busy through another node.
      return failure.detail?.remedy === 'use-other-node' ? `${retry}, or use another node` : retry;
    }
    case 'DISK_FULL':
      return 'free up disk space on that node, or write through another node';
    case 'STORAGE_FAILED':
      return "check that node's log; the other replicas are still serving requests";
    case 'NODE_DRAINING':
      // A node that is waiting for its cluster names the nodes to start.
      return failure.detail?.remedy === 'wait' ? undefined : 'use another node (--endpoint)';
    case 'BUCKET_UNKNOWN':
      return `list the existing buckets (${clusterCommand(flags, 'buckets')}), or create the bucket: ${clusterCommand(flags, 'bucket', 'create', 'NAME')}`;
    case 'TOO_LARGE':
      if (failure.detail === undefined) return 'send a smaller value; the limit is 1 MiB';
      return correctionOf(failure);
    case 'INVALID_REQUEST':
      if (failure.code === 'UNIMPLEMENTED') return earlierRelease;
      if (failure.detail?.remedy === 'use-linearizable-bucket') {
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
  // The message already includes advice.
  if (failure.isMistake) return undefined;
  if (failure.failedStep === 'lookup')
    return `correct the host name in ${failure.endpoint}, or choose another node with --endpoint host:port`;
  if (failure.endpoint === DEFAULT_ENDPOINT)
    return `is a node running at ${failure.endpoint}? A member listens only on its own host, so name it with --endpoint host:port or $KINDRED_ENDPOINT. To start a local cluster, run kindred dev`;
  return `is a node running at ${failure.endpoint}? Restart it, choose other nodes with --endpoint host:port,host:port, or start a new cluster with kindred dev`;
}

/** The status codes for which a retry would fail in the same way. Their messages already say what to do. */
const PERMANENT_CODES =
  /^(FAILED_PRECONDITION|UNAUTHENTICATED|PERMISSION_DENIED|NOT_FOUND|INVALID_ARGUMENT)$/;

function adviceWithoutReason(failure: CallFailure): string | undefined {
  if (failure.failedStep === 'cluster-choice')
    return 'run kindred status with each endpoint alone, and then list only the endpoints of the cluster that has your members';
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

function proxyAdvice(endpoint: string, variable: string): string {
  const host = endpoint.replace(/:\d+$/, '').replace(/^\[|\]$/g, '');
  const list = noProxyVariable();
  const others = process.env[list] ? `"$${list}",${shellWord(host)}` : shellWord(host);
  return `the call went through the HTTP proxy from $${variable}. To reach the node directly: export ${list}=${others}`;
}
