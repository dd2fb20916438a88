import { signal } from '@preact/signals';
import type { ComponentChildren, InputHTMLAttributes } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { Failure } from './elements.js';
import { useAction } from './hooks.js';

/**
 * True if the member was started with `--console=read-only`. The console then hides all controls
 * that make changes. The cluster checks the user's permissions whether or not this is set.
 */
export const isReadOnly = !!document.querySelector(
  'meta[name="raftkv-console"][content="read-only"]',
);

interface DialogContent {
  readonly title: string;
  readonly children: ComponentChildren;
}

/**
 * The dialog that is open. Pages use it as a dependency of the hooks that load their data. A page
 * therefore reloads its data when a dialog closes, and immediately shows the user's changes.
 */
export const openDialog = signal<DialogContent | null>(null);

export function closeDialog(): void {
  openDialog.value = null;
}

/** A modal dialog. Escape closes it. */
export function Dialog({ title, children }: DialogContent) {
  const ref = useRef<HTMLDialogElement>(null);
  useEffect(() => {
    const opener = document.activeElement as HTMLElement | null;
    ref.current?.showModal();
    // Return the focus to the element that opened the dialog. The browser does not restore the
    // focus when a dialog is removed from the DOM while it is still open.
    return () => opener?.focus();
  }, []);
  return (
    <dialog ref={ref} aria-label={title} onClose={closeDialog}>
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

/** The values of a form's fields, keyed by field name. An unchecked checkbox has no entry. */
export type Fields = Readonly<Partial<Record<string, string>>>;

interface FormProps {
  readonly children?: ComponentChildren;
  /** The label of the submit button. It names the action that the form performs. */
  readonly action: string;
  readonly isDangerous?: boolean;
  /** The terminal command that has the same effect as submitting the form. */
  readonly command?: string;
  /** If this rejects, the form shows the reason. */
  readonly onSubmit: (fields: Fields) => Promise<unknown>;
  readonly onCancel?: () => void;
}

export function Form({ children, action, isDangerous, command, onSubmit, onCancel }: FormProps) {
  const { run, isBusy, failure } = useAction();
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const fields = new FormData(event.target as HTMLFormElement);
    run(() => onSubmit(Object.fromEntries(fields) as Fields));
  };
  return (
    <form class="action" onSubmit={submit}>
      {children}
      {command && (
        <p class="muted">
          Equivalent command: <code>{command}</code>
        </p>
      )}
      <Failure failure={failure} />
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

interface DialogButtonProps extends Omit<FormProps, 'action'> {
  readonly label: string;
  /**
   * `title` is the dialog's title, and `action` labels its submit button. Both default to `label`.
   */
  readonly title?: string;
  readonly action?: string;
  readonly class?: string;
  /** If true, the button is shown even in a read-only console. */
  readonly changesNothing?: boolean;
}

/**
 * A button that opens a dialog with a form. The dialog closes when the action has succeeded. The
 * dialog keeps the props that the button had when it was clicked, so the action applies to the data
 * that the user saw.
 */
export function DialogButton({ label, title = label, ...props }: DialogButtonProps) {
  if (isReadOnly && !props.changesNothing) return null;
  const submit = async (fields: Fields): Promise<void> => {
    await props.onSubmit(fields);
    // The user may have opened another dialog in the meantime.
    if (openDialog.value === dialog) closeDialog();
  };
  const form = <Form action={label} {...props} onSubmit={submit} onCancel={closeDialog} />;
  const dialog: DialogContent = { title, children: form };
  return (
    <button class={props.class} onClick={() => (openDialog.value = dialog)}>
      {label}
    </button>
  );
}

/** A labelled input. It is required unless `required` is false. */
export function Field({ label, ...input }: InputHTMLAttributes & { readonly label: string }) {
  return (
    <label>
      {label}
      <input required autocomplete="off" spellcheck={false} {...input} />
    </label>
  );
}
