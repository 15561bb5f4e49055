/** The command `npm run compare`, which searches for days on which two ways that should be equal are not. */
import { parseArgs } from 'node:util';
import { compareSides, findingToText, shrink } from './compare.ts';
import { comparisons } from './comparisons.ts';

const usage = `npm run compare -- [comparison...] [--from N] [--seeds N] [--shrink]

${comparisons.map(({ name, summary }) => `  ${name.padEnd(12)} ${summary}`).join('\n')}

  --from N    first seed (1)
  --seeds N   how many seeds (4)
  --shrink    reduce each difference to the workloads and events that it needs
`;
const { values, positionals: names } = parseArgs({
  allowPositionals: true,
  options: {
    from: { type: 'string', default: '1' },
    seeds: { type: 'string', default: '4' },
    shrink: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
});
const [from, count] = [Number(values.from), Number(values.seeds)];
const chosen = comparisons.filter(({ name }) => names.length === 0 || names.includes(name));
if (values.help || chosen.length < names.length || !Number.isInteger(from) || !Number.isInteger(count)) {
  process.stdout.write(usage);
  process.exit(values.help ? 0 : 2);
}

for (const comparison of chosen) {
  const startMs = performance.now();
  let failedCount = 0;
  for (let seed = from; seed < from + count; seed += 1) {
    const sides = comparison.createSides(seed);
    const finding = { sides, differences: await compareSides(comparison, sides) };
    if (finding.differences.length === 0) continue;
    failedCount += 1;
    process.exitCode = 1;
    const shown = values.shrink ? await shrink(comparison, finding) : finding;
    process.stdout.write(`${findingToText(comparison, seed, shown)}\n`);
  }
  const seconds = ((performance.now() - startMs) / 1000).toFixed(1);
  process.stdout.write(`${comparison.name}: ${count} seeds from ${from} in ${seconds} s, ${failedCount} differ\n`);
}
