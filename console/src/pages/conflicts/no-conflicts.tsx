import { CircleCheck } from 'lucide-react';
import type { ReactElement } from 'react';
import { useConnection } from '../../api/connection.ts';
import { type Bucket, ConflictPolicy } from '../../gen/kindred/v1/bucket_pb.ts';
import { cliCommand } from '../../text/commands.ts';
import { Empty } from '../../ui/states.tsx';

interface NoConflictsProps {
  readonly bucket: Bucket | undefined;
  readonly prefix: string;
}

/** The result of a complete scan that found nothing. It explains how conflicts arise. */
export function NoConflicts({ bucket, prefix }: NoConflictsProps): ReactElement {
  const policy = bucket?.conflictPolicy;
  const connection = useConnection();
  const put = (value: string): string | undefined =>
    connection && cliCommand(connection, 'put', ['--bucket', bucket?.name ?? 'default', 'list', value]);
  const commands = [
    `CONTEXT=$(${put('milk')})`,
    `${put('milk, eggs')} --context "$CONTEXT"`,
    `${put('milk, bread')} --context "$CONTEXT"`,
  ];
  return (
    <div className="card conflicts-none">
      <Empty
        icon={CircleCheck}
        tone="success"
        title={prefix === '' ? 'Nothing needs a decision' : 'No conflicts outside of key groups'}
      >
        The scan found no key with siblings {prefix === '' ? 'in this bucket' : 'under this prefix'}.
        {policy === ConflictPolicy.LINEARIZABLE &&
          ' A linearizable bucket applies writes in a single order, so they never conflict.'}
        {policy === ConflictPolicy.LAST_WRITE_WINS &&
          ' This bucket keeps only the latest of several concurrent writes.'}
      </Empty>
      {policy === ConflictPolicy.SIBLINGS && connection !== undefined && (
        <section className="stack">
          <div>
            <h3>Create a conflict</h3>
            <p className="muted">
              Two writes conflict if neither writer saw the other's value. Kindred then keeps both as
              siblings. To try it, write a key twice with the same context, and scan again.
            </p>
          </div>
          <pre>{commands.join('\n')}</pre>
        </section>
      )}
    </div>
  );
}
