import { randomInt } from 'node:crypto';

/**
 * The program's source of random numbers. Tests replace it with a seeded generator, so that a run
 * can be repeated.
 * @experimental
 */
export interface Random {
  /** An integer in [0, bound). `bound` is at most 2^48 - 1. */
  below(bound: number): number;
}

/** Random numbers of the operating system. */
export class SystemRandom implements Random {
  below(bound: number): number {
    return randomInt(bound);
  }
}
