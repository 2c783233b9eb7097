/**
 * YCSB's uniform, zipfian and latest key distributions (Cooper et al., "Benchmarking Cloud Serving Systems with YCSB", SoCC 2010).
 * The zipfian generator is from Gray et al., "Quickly Generating Billion-Record Synthetic Databases", SIGMOD 1994, section 3.2.
 */

export type Distribution = 'uniform' | 'zipfian' | 'latest';

export interface KeyChooser {
  next(): number;
  /** Extends the key range after an insert. */
  added(): void;
}

/** YCSB's constant. With a million keys, 1% of the keys get about two thirds of the operations. */
const theta = 0.99;
/** A prime multiplier that permutes the keys, so that hot keys are spread out. */
const scatter = 2_654_435_761;

/** Returns the number at `index` in a pseudorandom permutation of 0 to `count - 1`. `count` can be at most 2^30. */
export function shuffled(index: number, count: number): number {
  const bits = 32 - Math.clz32(count);
  let number = index;
  // Each step permutes the numbers below 2^bits, so repeating the steps eventually leads back into the range.
  do {
    for (let step = 0; step < 3; step++) {
      number = Math.imul(number + 1, scatter) & (-1 >>> (32 - bits));
      number ^= number >>> ((bits + 1) >> 1);
    }
  } while (number >= count);
  return number;
}

/** Chooses keys from 0 to `keys - 1`. `random` must return numbers in [0, 1). */
export function keyChooser(distribution: Distribution, keys: number, random: () => number): KeyChooser {
  let count = keys;
  const added = (): void => {
    count++;
  };
  switch (distribution) {
    case 'uniform':
      return { next: () => Math.floor(random() * count), added };
    case 'zipfian': {
      // Inserted keys never become hot, so the existing ranks don't change.
      const rank = zipfian(keys, random);
      return { next: () => scattered(rank(), keys), added };
    }
    case 'latest': {
      const age = zipfian(keys, random);
      return { next: () => count - 1 - age(), added };
    }
  }
}

/** Generates ranks from 0 (the most frequent) to `count - 1`. */
export function zipfian(count: number, random: () => number): () => number {
  const zetaN = zeta(count);
  const alpha = 1 / (1 - theta);
  const eta = (1 - (2 / count) ** (1 - theta)) / (1 - zeta(Math.min(2, count)) / zetaN);
  return () => {
    const u = random();
    const uz = u * zetaN;
    if (uz < 1) return 0;
    if (count === 1) return 0;
    if (uz < 1 + 0.5 ** theta) return 1;
    return Math.min(count - 1, Math.floor(count * (eta * u - eta + 1) ** alpha));
  };
}

const zetaTermsMax = 100_000;

/** Returns the sum of 1 / i^theta for i from 1 to `count`. Large counts use the Euler-Maclaurin formula, accurate to ten digits. */
function zeta(count: number): number {
  const terms = Math.min(count, zetaTermsMax);
  let sum = 0;
  for (let i = 1; i <= terms; i++) sum += 1 / i ** theta;
  if (count > terms) {
    const integral = (count ** (1 - theta) - terms ** (1 - theta)) / (1 - theta);
    sum += integral + (1 / count ** theta - 1 / terms ** theta) / 2;
  }
  return sum;
}

/** Permutes 0 to `count - 1`. `scatter` is a prime larger than any count, so the two are coprime. */
export function scattered(rank: number, count: number): number {
  // Multiply in two halves, because the product may exceed 2^53.
  const high = Math.floor(scatter / 65_536);
  const low = scatter % 65_536;
  return (((((rank * high) % count) * 65_536) % count) + ((rank * low) % count)) % count;
}

/** Returns a seeded random number generator (mulberry32). */
export function seededRandom(seed: number): () => number {
  let state = seed >>> 0;
  return () => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  };
}
