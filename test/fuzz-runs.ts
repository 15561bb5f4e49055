/** The parameters of a property test of a parser. `npm run fuzz` runs each file that uses them, with a new seed and many more runs. */
export function fuzzRuns(usual = 100): { readonly seed: number; readonly numRuns: number } {
  return { seed: Number(process.env['FUZZ_SEED'] ?? 1), numRuns: Number(process.env['FUZZ_RUNS'] ?? usual) };
}
