/** `npm run reference`: writes the commands, the codes of errors, the metrics and the limits into the reference. */
import { writeFileSync } from 'node:fs';
import { fillParts, pagesWithParts } from './reference/generated-parts.ts';

for (const path of pagesWithParts) writeFileSync(path, await fillParts(path));
