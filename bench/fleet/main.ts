/** `npm run bench -- fleet [COUNT]`: first the reports, then the updates. `--reports` or `--updates` runs only that part. */
if (!process.argv.includes('--updates')) await import('./reports.js');
if (!process.argv.includes('--reports')) await import('./updates.js');
