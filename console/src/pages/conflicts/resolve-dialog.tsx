/** Confirms a resolution, and writes it with the context of the siblings that the user saw. */

import type { ReactElement } from 'react';
import type { Attempts, Write } from '../../api/attempts.ts';
import { keyValue } from '../../api/clients.ts';
import { keyLabel, keyMessage } from '../../api/keys.ts';
import { writeTimeoutMs } from '../../api/queries.ts';
import { requireValue } from '../../api/write-checks.ts';
import type { Value } from '../../gen/kindred/v1/types_pb.ts';
import type { LinkedKey } from '../../shell/links.ts';
import { utf8Of } from '../../text/bytes.ts';
import { plural, sizeText } from '../../text/format.ts';
import { timeText } from '../../text/versions.ts';
import { ActionDialog } from '../../ui/dialog.tsx';
import { ValueView } from '../../ui/value-view.tsx';
import { Losses } from './losses.tsx';
import { expiryOf, type Sibling, valuesOf } from './merges.ts';

export interface Resolution {
  /** Undefined to delete the key. */
  readonly value: Value | undefined;
  /** The sibling that the user picked, if any. */
  readonly kept?: Sibling;
}

interface ResolveProps {
  readonly target: LinkedKey;
  readonly siblings: readonly Sibling[];
  readonly context: Uint8Array;
  readonly resolution: Resolution;
  /** It outlives the dialog, so that confirming the same resolution again reuses the request ID. */
  readonly attempts: Attempts;
  onWritten(context: Uint8Array): void;
  onClose(): void;
}

export function ResolveDialog(props: ResolveProps): ReactElement {
  const { target, siblings, context, resolution, attempts, onWritten, onClose } = props;
  const { value, kept } = resolution;
  const expiry = expiryOf(siblings);
  const write: Write = async (options) => {
    const request = {
      key: keyMessage(target),
      causality: { case: 'context', value: context } as const,
      options,
    };
    const limits = { timeoutMs: writeTimeoutMs };
    const written = await (value === undefined
      ? keyValue.delete(request, limits)
      : keyValue.put({ ...request, value, expiry, inheritsExpiry: true }, limits));
    onWritten(written.context);
    return 'Your decision was stored.';
  };
  const run = (): Promise<string> =>
    attempts.run([kept?.number, value && utf8Of(value.data)], async () => {
      if (value !== undefined) await requireValue(target);
      return write;
    });
  const discarded = siblings.filter((sibling) => sibling !== kept);
  const action =
    value === undefined ? 'Delete the key' : kept ? `Keep sibling ${kept.number}` : 'Store the merge';
  const source = kept ?? valuesOf(siblings).at(-1);
  const expireTime = valuesOf(siblings).find(({ version }) => version.expireTime === expiry.value)?.version
    .expireTime;
  return (
    <ActionDialog
      title={`${action}?`}
      action={action}
      destructive={value === undefined}
      wide={value !== undefined}
      run={run}
      onClose={onClose}
    >
      <p>
        This permanently replaces the {plural(siblings.length, 'sibling')} of <code>{keyLabel(target)}</code>{' '}
        with {value === undefined ? 'a deletion.' : 'this value:'}
      </p>
      {value !== undefined && <ValueView version={{ body: { case: 'value', value } }} />}
      <ul className="conflicts-summary" aria-label="What each sibling loses">
        {discarded.map((sibling) => (
          <Losses key={sibling.number} sibling={sibling} result={value} />
        ))}
      </ul>
      {value !== undefined && (
        <p>
          The new value ({value.data.length === 0 ? 'empty' : sizeText(value.data.length)}) keeps the content
          type and metadata of sibling {source?.number}.{' '}
          {expireTime === undefined
            ? 'It never expires.'
            : `It expires on ${timeText(expireTime)}, the latest expiration time of the siblings.`}
        </p>
      )}
      <p className="muted">
        A write that arrived after these siblings were shown is not discarded. It remains as a sibling.
      </p>
    </ActionDialog>
  );
}
