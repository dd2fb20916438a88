/**
 * A callback for one result, which a long queue may keep. It is called once: with the result, or
 * with undefined when it is revoked before. Then nothing of its closure stays in memory.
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
