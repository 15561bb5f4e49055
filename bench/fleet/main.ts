/**
 * `npm run bench -- fleet [COUNT]`: the reports, the updates, and the reconnect storms. `--reports`, `--updates` or `--storm` runs only that
 * part, and so does a flag that only one part has.
 */
import { hasStormFlag } from './storm/storm-options.js';
import { runStorm } from './storm/run-storm.js';

const words = process.argv.slice(2);
if (hasStormFlag(words)) process.exitCode = await runStorm(words);
else {
  const hasReports = !words.includes('--updates');
  const hasUpdates = !words.some((word) => /^--(?:reports|partitions)/.test(word));
  if (hasReports) await import('./reports.js');
  if (hasUpdates) await import('./updates.js');
  // The other parts ignore flags that they do not know.
  const common = words.filter((word) => /^(?:[^-].*|--json|--smoke)$/.test(word));
  if (hasReports && hasUpdates) process.exitCode = await runStorm(common);
}
