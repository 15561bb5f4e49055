/** `npm run options`: writes the tables of options in the documents, and the schemas of the forms of the console, from their declarations. */
import { writeFileSync } from 'node:fs';
import { createDeclaredKinds, declaredKindsFile } from './forms/declared-kinds.ts';
import { createOptionTables } from './option-tables.ts';

for (const [path, text] of await createOptionTables()) writeFileSync(path, text);
writeFileSync(declaredKindsFile, await createDeclaredKinds());
