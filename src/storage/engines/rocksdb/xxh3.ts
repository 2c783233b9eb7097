/** The 64-bit XXH3 hash with the default secret, which RocksDB uses for the checksums of its tables. See the xxHash specification. */

const secret = Buffer.from(
  'b8fe6c3923a44bbe7c01812cf721ad1cded46de9839097db7240a4a4b7b3671fcb79e64eccc0e578825ad07dccff7221b8084674f743248ee03590e6813a264c' +
    '3c2852bb91c300cb88d0658b1b532ea371644897a20df94e3819ef46a9deacd8a8fa763fe39c343ff9dcbbc7c70b4f1d8a51e04bcdb45931c89f7ec9d9787364' +
    'eac5ac8334d3ebc3c581a0fffa1363eb170ddd51b7f0da49d316552629d4689e2b16be587d47a1fc8ff8b8d17ad031ce45cb3a8f95160428afd7fbcabb4b407e',
  'hex',
);
const secretWords = new DataView(secret.buffer, secret.byteOffset, secret.length);
const [prime32, prime64] = [0x9e3779b1n, 0x9e3779b185ebca87n];
const firstLanes = [
  0xc2b2ae3dn,
  prime64,
  0xc2b2ae3d27d4eb4fn,
  0x165667b19e3779f9n,
  0x85ebca77c2b2ae63n,
  0x85ebca77n,
  0x27d4eb2f165667c5n,
  prime32,
];
const stripeBytes = 64;
const stripesPerBlock = 16;

/** Shorter inputs need other algorithms, and no block of a table is that short. */
export const hashedBytesMin = 9;

const keyAt = (at: number): bigint => secretWords.getBigUint64(at, true);
const wrap = (value: bigint): bigint => BigInt.asUintN(64, value);

/** Returns the low 32 bits of the hash. */
export function xxh3Low(bytes: Uint8Array): number {
  const input = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  return Number(BigInt.asUintN(32, avalanche(bytes.length > 240 ? sumOfLong(input) : sumOfShort(input))));
}

function sumOfShort(input: DataView): bigint {
  const length = input.byteLength;
  const word = (at: number): bigint => input.getBigUint64(at, true);
  const mix = (at: number, key: number): bigint => fold(word(at) ^ keyAt(key), word(at + 8) ^ keyAt(key + 8));
  if (length <= 16) {
    const [low, high] = [word(0) ^ keyAt(24) ^ keyAt(32), word(length - 8) ^ keyAt(40) ^ keyAt(48)];
    const swapped = input.getBigUint64(0) ^ secretWords.getBigUint64(24) ^ secretWords.getBigUint64(32);
    return BigInt(length) + swapped + high + fold(low, high);
  }
  let sum = BigInt(length) * prime64;
  if (length <= 128) {
    for (let at = 0; 2 * at < length; at += 16) sum += mix(at, 2 * at) + mix(length - 16 - at, 2 * at + 16);
    return sum;
  }
  for (let at = 0; at < 128; at += 16) sum += mix(at, at);
  sum = avalanche(sum);
  for (let at = 128; at + 16 <= length; at += 16) sum += mix(at, at - 125);
  return sum + mix(length - 16, 119);
}

function sumOfLong(input: DataView): bigint {
  const length = input.byteLength;
  const lanes = BigUint64Array.from(firstLanes);
  // BigInt is too slow for every word, so the low and high halves of each lane are summed separately within a block.
  const halves = new Float64Array(2 * lanes.length);
  const laneAt = (lane: number): bigint =>
    wrap(
      (lanes[lane] as bigint) +
        BigInt(halves[2 * lane] as number) +
        (BigInt(halves[2 * lane + 1] as number) << 32n),
    );
  for (let stripe = 0; (stripe + 1) * stripeBytes < length; stripe++) {
    addStripe(halves, input, stripe * stripeBytes, 8 * (stripe % stripesPerBlock));
    if ((stripe + 1) % stripesPerBlock !== 0) continue;
    for (let lane = 0; lane < lanes.length; lane++) {
      const value = laneAt(lane);
      lanes[lane] = (value ^ (value >> 47n) ^ keyAt(128 + 8 * lane)) * prime32;
    }
    halves.fill(0);
  }
  addStripe(halves, input, length - stripeBytes, 121);
  let sum = BigInt(length) * prime64;
  for (let lane = 0; lane < lanes.length; lane += 2)
    sum += fold(laneAt(lane) ^ keyAt(11 + 8 * lane), laneAt(lane + 1) ^ keyAt(19 + 8 * lane));
  return sum;
}

function addStripe(halves: Float64Array, input: DataView, at: number, key: number): void {
  const add = (half: number, value: number): void => {
    halves[half] = (halves[half] as number) + value;
  };
  for (let half = 0; half < halves.length; half += 2) {
    const low = input.getUint32(at + 4 * half, true);
    const high = input.getUint32(at + 4 * half + 4, true);
    const a = (low ^ secretWords.getUint32(key + 4 * half, true)) >>> 0;
    const b = (high ^ secretWords.getUint32(key + 4 * half + 4, true)) >>> 0;
    const productLow = Math.imul(a, b) >>> 0;
    add(half ^ 2, low);
    add((half ^ 2) + 1, high);
    add(half, productLow);
    // The rounding error of the product is far below 2^32.
    add(half + 1, Math.round((a * b - productLow) / 2 ** 32));
  }
}

function fold(a: bigint, b: bigint): bigint {
  const product = a * b;
  return wrap(product) ^ (product >> 64n);
}

function avalanche(sum: bigint): bigint {
  const mixed = wrap((wrap(sum) ^ (wrap(sum) >> 37n)) * 0x165667919e3779f9n);
  return mixed ^ (mixed >> 32n);
}
