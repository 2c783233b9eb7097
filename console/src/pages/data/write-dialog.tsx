import { type ReactElement, type ReactNode, useState } from 'react';
import { Attempts, type Write } from '../../api/attempts.ts';
import { isValidTtl, ttlHint } from '../../text/ttl.ts';
import { ActionDialog } from '../../ui/dialog.tsx';
import { Field } from '../../ui/field.tsx';

export interface DialogEvents {
  onWritten(result: string): void;
  onClose(): void;
}

interface WriteDialogProps extends DialogEvents {
  readonly title: string;
  readonly action: string;
  readonly wide?: boolean;
  readonly destructive?: boolean;
  /** Everything that the write depends on. Submitting the same inputs again retries the same request. */
  readonly inputs: readonly unknown[];
  /** Undefined while the form is invalid. */
  readonly prepare: (() => Write | Promise<Write>) | undefined;
  readonly children: ReactNode;
}

export function WriteDialog({ inputs, prepare, onWritten, ...dialog }: WriteDialogProps): ReactElement {
  const [attempts] = useState(() => new Attempts());
  const [initial] = useState(inputs);
  return (
    <ActionDialog
      {...dialog}
      hasChanges={inputs.some((input, index) => input !== initial[index])}
      disabled={prepare === undefined}
      run={async () => prepare && onWritten(await attempts.run(inputs, prepare))}
    />
  );
}

interface TtlFieldProps {
  readonly value: string;
  /** What an empty field means. */
  readonly placeholder: string;
  onChange(value: string): void;
}

export function TtlField({ value, placeholder, onChange }: TtlFieldProps): ReactElement {
  return (
    <Field label="TTL" hint={isValidTtl(value) ? ttlHint : <span className="data-problem">{ttlHint}</span>}>
      <input
        placeholder={placeholder}
        aria-invalid={!isValidTtl(value)}
        value={value}
        onChange={(event) => onChange(event.target.value)}
      />
    </Field>
  );
}
