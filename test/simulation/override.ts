/** Replaces a method of one object. `make` gets the original. */
export function override<T extends object, K extends keyof T>(
  target: T,
  name: K,
  make: (original: T[K]) => T[K],
): void {
  target[name] = make((target[name] as () => unknown).bind(target) as T[K]);
}
