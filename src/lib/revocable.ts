/**
 * Wraps a callback so that it can be revoked while it still waits in a long queue. The callback is
 * called only once. It receives the result, or undefined if it is revoked before the result
 * arrives. After that call, the callback's closure can be garbage collected.
 */
export class Revocable<T> {
  #callback: ((value: T | undefined) => void) | null;

  constructor(callback: (value: T | undefined) => void) {
    this.#callback = callback;
  }

  readonly call = (value: T | undefined): void => {
    const callback = this.#callback;
    this.#callback = null;
    callback?.(value);
  };

  revoke(): void {
    this.call(undefined);
  }
}
