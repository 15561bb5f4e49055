/** `npm run bench -- fleet [COUNT]`: first the reports, then the updates. `--reports` or `--updates` runs only that part, and `--partitions N` only the reports. */
if (!process.argv.includes('--updates')) await import('./reports.js');
if (!process.argv.some((word) => /^--(?:reports|partitions)/.test(word))) await import('./updates.js');
