import * as fc from 'fast-check';

/** The parameters of a property test of a parser. `npm run fuzz` runs each file that uses them, with a new seed and many more runs. */
export function fuzzRuns(usual = 100): { readonly seed: number; readonly numRuns: number } {
  return { seed: Number(process.env['FUZZ_SEED'] ?? 1), numRuns: Number(process.env['FUZZ_RUNS'] ?? usual) };
}

/** Samples with up to three wrong bytes. */
export function mutated(samples: fc.Arbitrary<Uint8Array>): fc.Arbitrary<Uint8Array> {
  return fc.tuple(samples, fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 3 })).map(([sample, changes]) => {
    const bytes = new Uint8Array(sample);
    for (const [at, byte] of changes) bytes[at % bytes.length] = byte;
    return bytes;
  });
}
