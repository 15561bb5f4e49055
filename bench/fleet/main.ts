/**
 * `npm run bench -- fleet [COUNT]`: the reports and the updates. `--reports` or `--updates` runs only that part, and so does a flag that only
 * one part has. `--storm` or one of its flags runs the reconnect storms instead, which have their own section on the page.
 */
import { hasStormFlag } from './storm/storm-options.ts';
import { runStorm } from './storm/run-storm.ts';

const words = process.argv.slice(2);
if (hasStormFlag(words)) process.exitCode = await runStorm(words);
else {
  const hasReports = !words.includes('--updates');
  const hasUpdates = !words.some((word) => /^--(?:reports|partitions)/.test(word));
  if (hasReports) await import('./reports.ts');
  if (hasUpdates) await import('./updates.ts');
}
