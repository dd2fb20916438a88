/**
 * Wraps a callback so that it can be revoked while it still waits in a long queue. The returned
 * function passes on only its first call. Call it with the result, or with undefined to revoke the
 * callback. After that call, the callback's closure can be garbage collected.
 */
export function revocable<T>(callback: ((value: T) => void) | null): (value: T) => void {
  return (value) => {
    const pending = callback;
    callback = null;
    pending?.(value);
  };
}
