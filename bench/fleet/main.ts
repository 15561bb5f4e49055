/** `npm run bench -- fleet [COUNT]`. `--updates` or `--reports` runs only that part, and `--partitions N` only the reports. */
if (!process.argv.some((word) => /^--(?:reports|partitions)/.test(word))) await import('./updates.js');
if (!process.argv.includes('--updates')) await import('./reports.js');
