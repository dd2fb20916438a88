/**
 * A callback that a long queue may keep. After `revoke` it does nothing, and keeps nothing of its
 * closure in memory.
 */
export class Revocable<T> {
  #callback: ((value: T) => void) | null;

  constructor(callback: (value: T) => void) {
    this.#callback = callback;
  }

  readonly call = (value: T): void => this.#callback?.(value);

  revoke(): void {
    this.#callback = null;
  }
}
