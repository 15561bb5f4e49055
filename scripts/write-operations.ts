/** `npm run operations`: writes the files that follow from the declared operations. */
import { writeFileSync } from 'node:fs';
import { generatedFiles } from './api/generated-files.ts';

for (const [path, create] of generatedFiles) writeFileSync(path, await create());
