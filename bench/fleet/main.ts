/** `npm run bench -- fleet [COUNT]`. `--updates` or `--reports` runs only that part. */
if (!process.argv.includes('--reports')) await import('./updates.js');
if (!process.argv.includes('--updates')) await import('./reports.js');
