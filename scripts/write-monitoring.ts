/** `npm run monitoring`: writes the dashboard and the alert rules. */
import { readFileSync, writeFileSync } from 'node:fs';
import { createMonitoringFiles } from './monitoring.ts';

const files = createMonitoringFiles(readFileSync('docs/reference/metrics.md', 'utf8'));
for (const [name, text] of Object.entries(files)) writeFileSync(`deploy/${name}`, text);
