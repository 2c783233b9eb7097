import { useMutation } from '@tanstack/react-query';
import { type ReactElement, type ReactNode, useEffect, useId, useRef } from 'react';
import { Button } from './button.tsx';
import { WriteFailure } from './states.tsx';

interface DialogProps {
  readonly title: string;
  readonly wide?: boolean;
  readonly children: ReactNode;
  onClose(): void;
}

/** A modal dialog that is open for as long as it is rendered. */
export function Dialog({ title, wide = false, children, onClose }: DialogProps): ReactElement {
  const element = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  useEffect(() => {
    const opener = document.activeElement;
    element.current?.showModal();
    return () => {
      if (opener instanceof HTMLElement) opener.focus();
    };
  }, []);
  return (
    <dialog ref={element} className={wide ? 'wide' : undefined} aria-labelledby={titleId} onClose={onClose}>
      <div className="stack">
        <h2 id={titleId}>{title}</h2>
        {children}
      </div>
    </dialog>
  );
}

interface ActionDialogProps extends DialogProps {
  /** The label of the button that runs the action. */
  readonly action: string;
  readonly destructive?: boolean;
  readonly disabled?: boolean;
  run(): Promise<unknown>;
}

/** A form or a confirmation. It closes when `run` succeeds, and shows the failure otherwise. */
export function ActionDialog(props: ActionDialogProps): ReactElement {
  const { action, destructive = false, disabled = false, run, children, ...dialog } = props;
  const mutation = useMutation({ mutationFn: run, onSuccess: dialog.onClose });
  return (
    <Dialog {...dialog}>
      <form
        className="stack"
        onSubmit={(event) => {
          event.preventDefault();
          mutation.mutate();
        }}
      >
        {children}
        {mutation.isError && <WriteFailure error={mutation.error} />}
        <div className="row dialog-actions">
          <Button onClick={dialog.onClose}>Cancel</Button>
          <Button
            type="submit"
            variant={destructive ? 'danger' : 'primary'}
            disabled={disabled || mutation.isPending}
          >
            {action}
          </Button>
        </div>
      </form>
    </Dialog>
  );
}
