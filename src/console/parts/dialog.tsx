import type { ComponentChildren } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { messageOf } from '../data/api.js';

interface DialogProps {
  readonly title: string;
  readonly children: ComponentChildren;
  readonly onClose: () => void;
}

/** A modal dialog. Escape closes it. */
export function Dialog({ title, children, onClose }: DialogProps) {
  const ref = useRef<HTMLDialogElement>(null);
  useEffect(() => {
    const opener = document.activeElement as HTMLElement | null;
    ref.current?.showModal();
    // The browser returns the focus only if the dialog is closed before it is removed.
    return () => opener?.focus();
  }, []);
  return (
    <dialog ref={ref} aria-label={title} onClose={onClose}>
      <header>
        <h2>{title}</h2>
        <button class="quiet" aria-label="Close" onClick={() => ref.current?.close()}>
          ✕
        </button>
      </header>
      {children}
    </dialog>
  );
}

interface ActionFormProps {
  readonly children?: ComponentChildren;
  /** The label of the button, which says what happens. */
  readonly action: string;
  readonly isDangerous?: boolean;
  /** If this throws, the message is shown and the form stays open. */
  readonly onSubmit: (fields: FormData) => Promise<unknown>;
  readonly onCancel?: () => void;
}

/** Fields, and a button that does something. */
export function ActionForm({
  children,
  action,
  isDangerous = false,
  onSubmit,
  onCancel,
}: ActionFormProps) {
  const [failure, setFailure] = useState<string | null>(null);
  const [isBusy, setBusy] = useState(false);
  const submit = async (event: SubmitEvent): Promise<void> => {
    event.preventDefault();
    setBusy(true);
    setFailure(null);
    try {
      await onSubmit(new FormData(event.target as HTMLFormElement));
    } catch (error) {
      setFailure(messageOf(error));
    } finally {
      setBusy(false);
    }
  };
  return (
    <form class="action" onSubmit={(event) => void submit(event)}>
      {children}
      {failure !== null && (
        <p class="failure" role="alert">
          {failure}
        </p>
      )}
      <div class="buttons">
        {onCancel && (
          <button type="button" onClick={onCancel}>
            Cancel
          </button>
        )}
        <button type="submit" class={isDangerous ? 'danger' : 'primary'} disabled={isBusy}>
          {action}
        </button>
      </div>
    </form>
  );
}

/** A dialog with a form. It closes when the action has succeeded. */
export function FormDialog({
  title,
  onClose,
  onSubmit,
  ...form
}: DialogProps & Omit<ActionFormProps, 'onCancel'>) {
  return (
    <Dialog title={title} onClose={onClose}>
      <ActionForm
        {...form}
        onSubmit={(fields) => onSubmit(fields).then(onClose)}
        onCancel={onClose}
      />
    </Dialog>
  );
}

/** Shows how to do the same in a terminal. */
export function Equivalent({ command }: { readonly command: string }) {
  return (
    <p class="muted">
      The same in a terminal: <code>{command}</code>
    </p>
  );
}

export function textIn(fields: FormData, name: string): string {
  const value = fields.get(name);
  return typeof value === 'string' ? value : '';
}
