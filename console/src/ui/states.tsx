/** The loading, empty, error and permission-denied states. */

import { Code } from '@connectrpc/connect';
import type { UseQueryResult } from '@tanstack/react-query';
import { CircleCheck, CloudOff, Inbox, Info, Lock, type LucideIcon, TriangleAlert } from 'lucide-react';
import type { ReactElement, ReactNode } from 'react';
import { failureOf } from '../api/failure.ts';
import { WriteOutcome } from '../gen/kindred/v1/types_pb.ts';
import type { Tone } from './badge.tsx';
import { Button } from './button.tsx';

interface LoadedProps<Data> {
  readonly query: UseQueryResult<Data>;
  children(data: Data): ReactNode;
}

/** Renders a query's data, or the matching state. If a refresh fails, it dims the last data and says so. */
export function Loaded<Data>({ query, children }: LoadedProps<Data>): ReactNode {
  if (query.isPending) return <Loading />;
  const failure = query.isError ? failureOf(query.error) : undefined;
  if (query.data === undefined || failure?.code === Code.PermissionDenied) {
    return <ErrorState error={query.error} retry={query.refetch} />;
  }
  return (
    <>
      {failure !== undefined && (
        <div className="stale-notice">
          <Notice tone="warning">
            {failure.message} This data is from {new Date(query.dataUpdatedAt).toLocaleTimeString()}.
          </Notice>
        </div>
      )}
      {children(query.data)}
    </>
  );
}

export function Loading(): ReactElement {
  return (
    <div className="loading" role="status" aria-label="Loading">
      <div />
      <div />
      <div />
    </div>
  );
}

interface EmptyProps {
  readonly title: string;
  readonly icon?: LucideIcon;
  readonly tone?: Tone;
  readonly action?: ReactNode;
  readonly children?: ReactNode;
}

export function Empty({
  title,
  icon: Icon = Inbox,
  tone = 'neutral',
  action,
  children,
}: EmptyProps): ReactElement {
  return (
    <div className="state" data-tone={tone}>
      <Icon aria-hidden size={22} />
      <h2>{title}</h2>
      {children !== undefined && <p className="muted">{children}</p>}
      {action}
    </div>
  );
}

export function Denied({ requires }: { readonly requires: string }): ReactElement {
  return (
    <Empty icon={Lock} title="Permission denied">
      This view requires {requires}. Ask an administrator for access, or sign in with another token.
    </Empty>
  );
}

export function ErrorState({
  error,
  retry,
}: {
  readonly error: unknown;
  readonly retry?: () => unknown;
}): ReactElement {
  const { code, message } = failureOf(error);
  if (code === Code.PermissionDenied) {
    return (
      <Empty icon={Lock} title="Permission denied">
        {message}
      </Empty>
    );
  }
  return (
    <div role="alert">
      <Empty
        icon={CloudOff}
        tone="danger"
        title="This view could not be loaded"
        action={retry !== undefined && <Button onClick={() => retry()}>Try again</Button>}
      >
        {message}
      </Empty>
    </div>
  );
}

const noticeIcons: Readonly<Record<Tone, LucideIcon>> = {
  neutral: Info,
  accent: Info,
  success: CircleCheck,
  warning: TriangleAlert,
  danger: TriangleAlert,
};

export function Notice({
  tone,
  children,
}: {
  readonly tone: Tone;
  readonly children: ReactNode;
}): ReactElement {
  const Icon = noticeIcons[tone];
  return (
    <div className="notice" data-tone={tone} role={tone === 'danger' ? 'alert' : 'status'}>
      <Icon aria-hidden size={17} />
      <div>{children}</div>
    </div>
  );
}

/** Explains a failed change. Unless a node reports that it didn't apply the change, the outcome is unknown. */
export function WriteFailure({ error }: { readonly error: unknown }): ReactElement {
  const { message, detail } = failureOf(error);
  const isUnknown = detail === undefined || detail.writeOutcome === WriteOutcome.UNKNOWN;
  return (
    <Notice tone="danger">
      {message}{' '}
      {isUnknown ? 'The change may have been applied. Check before you retry it.' : 'Nothing was changed.'}
    </Notice>
  );
}
