import { useMutation } from '@tanstack/react-query';
import { type ReactElement, type ReactNode, useEffect, useId, useRef, useState } from 'react';
import { useDraftGuard } from '../shell/drafts.ts';
import { Button } from './button.tsx';
import { Notice, WriteFailure } from './states.tsx';

interface DialogProps {
  readonly title: string;
  readonly wide?: boolean;
  readonly children: ReactNode;
  /** Called when the user presses Escape. */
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
    <dialog
      ref={element}
      className={wide ? 'wide' : undefined}
      aria-labelledby={titleId}
      onCancel={(event) => {
        // A file input also sends this event, when the user dismisses its file chooser.
        if (event.target !== event.currentTarget) return;
        event.preventDefault();
        onClose();
      }}
      // Browsers close a dialog on a repeated Escape even if the page cancels the event.
      onClose={() => element.current?.showModal()}
    >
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
  /** If true, Escape doesn't close the dialog and navigation asks first, so that one key press can't discard the user's work. */
  readonly hasChanges?: boolean;
  run(): Promise<unknown>;
}

/** A form or a confirmation. It stays open until `run` has an outcome. It closes after a success, and shows a failure. */
export function ActionDialog(props: ActionDialogProps): ReactElement {
  const {
    action,
    destructive = false,
    disabled = false,
    hasChanges = false,
    run,
    children,
    ...dialog
  } = props;
  // `mutation.isPending` changes only with the next render, and a second submission can arrive before that.
  const isRunning = useRef(false);
  const mutation = useMutation({
    mutationFn: run,
    onSuccess: dialog.onClose,
    onError() {
      isRunning.current = false;
    },
  });
  const [hasEscaped, setHasEscaped] = useState(false);
  useDraftGuard(hasChanges);
  const onEscape = (): void => {
    if (mutation.isPending) return;
    if (hasChanges) setHasEscaped(true);
    else dialog.onClose();
  };
  return (
    <Dialog {...dialog} onClose={onEscape}>
      <form
        className="stack"
        onSubmit={(event) => {
          event.preventDefault();
          if (isRunning.current) return;
          isRunning.current = true;
          mutation.mutate();
        }}
      >
        {children}
        {mutation.isError && <WriteFailure error={mutation.error} />}
        {hasEscaped && (
          <Notice tone="warning">You have unsaved changes. To discard them, select Cancel.</Notice>
        )}
        <div className="row dialog-actions">
          <Button disabled={mutation.isPending} onClick={dialog.onClose}>
            Cancel
          </Button>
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
