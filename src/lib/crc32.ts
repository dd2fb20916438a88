/*
 * A CRC-32 is the remainder of a polynomial division, so the CRC of two joined parts can be
 * computed from the CRCs of the parts. zlib calls this `crc32_combine`, but Node.js does not export
 * it. The bits of a 32-bit number, from highest to lowest, are the coefficients of x^0 to x^31.
 */

/** The divisor of CRC-32, without its term x^32. */
const POLYNOMIAL = 0xedb88320 | 0;
const ONE = 1 << 31;
const X_TO_8 = ONE >>> 8;

/** Multiplies two polynomials modulo POLYNOMIAL. Masks replace branches, which would be random. */
function multiply(a: number, b: number): number {
  let product = 0;
  for (let rest = a | 0, term = b | 0; rest !== 0; rest <<= 1) {
    product ^= term & (rest >> 31);
    term = (term >>> 1) ^ (POLYNOMIAL & -(term & 1));
  }
  return product;
}

/** Returns x^(8 * sizeBytes), the factor that moves a CRC past that many bytes. */
function factorOf(sizeBytes: number): number {
  let factor = ONE;
  for (let rest = sizeBytes, square = X_TO_8; rest > 0; rest >>>= 1) {
    if (rest & 1) factor = multiply(factor, square);
    square = multiply(square, square);
  }
  return factor;
}

/** How many factors a CombinedCrc32 remembers. */
const KEPT_FACTORS = 4096;

/** The CRC-32 of a sequence of parts, of which only the CRCs and the sizes are known. */
export class CombinedCrc32 {
  readonly #factors = new Map<number, number>();

  /** @param value the CRC of all that has been appended, as an unsigned integer */
  constructor(public value: number) {}

  /** Has the same effect as `value = zlib.crc32(part, value)`. */
  append(partCrc: number, partBytes: number): void {
    let factor = this.#factors.get(partBytes);
    if (factor === undefined) {
      factor = factorOf(partBytes);
      if (this.#factors.size < KEPT_FACTORS) this.#factors.set(partBytes, factor);
    }
    this.value = (multiply(factor, this.value) ^ partCrc) >>> 0;
  }
}
