/** `npm run options`: writes the tables of options in the documents from their declarations. */
import { writeFileSync } from 'node:fs';
import { createOptionTables } from './option-tables.js';

for (const [path, text] of await createOptionTables()) writeFileSync(path, text);
