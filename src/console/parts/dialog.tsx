import { signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { inOrder } from './elements.js';
import { type Fields, Form, type FormProps } from './form.js';

interface DialogContent {
  /** Names the action and its subject. */
  readonly title: string;
  readonly children: ComponentChildren;
}

export const openDialog = signal<DialogContent | null>(null);

export function showDialog(title: string, children: ComponentChildren): void {
  openDialog.value = { title, children };
}

export function closeDialog(): void {
  openDialog.value = null;
}

interface DialogProps extends DialogContent {
  /** Hides the dialog, and keeps what the user has entered. */
  readonly isSuspended: boolean;
}

/** A modal dialog. Escape closes it. The focus begins in its first field, or else on Cancel. */
export function Dialog({ title, children, isSuspended }: DialogProps) {
  const ref = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const dialog = ref.current!;
    if (isSuspended) return;
    const opener = document.activeElement as HTMLElement | null;
    dialog.showModal();
    const first = dialog.querySelector<HTMLElement>(
      ':is(input, select, textarea):enabled, .cancel',
    );
    first?.focus();
    if (first instanceof HTMLInputElement && first.type === 'text') {
      first.setSelectionRange(first.value.length, first.value.length);
    }
    return () => {
      dialog.close();
      opener?.focus();
    };
  }, [isSuspended]);
  // Browsers can close a dialog without the event `cancel`.
  const onClose = (): void => {
    if (!isSuspended && ref.current?.open === false) closeDialog();
  };
  return (
    <dialog ref={ref} aria-label={title} onCancel={closeDialog} onClose={onClose}>
      <header>
        <h2>{inOrder(title)}</h2>
        <button class="quiet" aria-label="Close" onClick={closeDialog}>
          ✕
        </button>
      </header>
      {children}
    </dialog>
  );
}

/** A form in a dialog. The dialog closes when the action has succeeded. */
export function DialogForm({ onSubmit, onCancel, ...props }: FormProps) {
  const submit = async (fields: Fields): Promise<void> => {
    const dialog = openDialog.value;
    await onSubmit(fields);
    // The user may have opened another dialog in the meantime.
    if (openDialog.value === dialog) closeDialog();
  };
  const cancel = (): void => {
    onCancel?.();
    closeDialog();
  };
  return <Form {...props} onSubmit={submit} onCancel={cancel} />;
}

interface DialogButtonProps extends Omit<FormProps, 'action'> {
  readonly label: string;
  /**
   * `title` is the dialog's title, and `action` labels its submit button. Both default to `label`.
   */
  readonly title?: string;
  readonly action?: string;
  readonly class?: string;
}

/**
 * A button that opens a dialog with a form. The dialog keeps the props that the button had when it
 * was clicked, so the action applies to the data that the user saw.
 */
export function DialogButton({ label, title = label, ...props }: DialogButtonProps) {
  const children = <DialogForm action={label} {...props} />;
  return (
    <button class={props.class} onClick={() => showDialog(title, children)}>
      {label}
    </button>
  );
}
