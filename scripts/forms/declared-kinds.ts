import { loadDescribed } from '../described-fields.ts';
import type { createFormSchemas } from './form-schemas.ts';

/** The file from which the page of the console makes its forms. */
export const declaredKindsFile = 'web/forms/declared-kinds.ts';

/** The text of that file. */
export async function createDeclaredKinds(): Promise<string> {
  const [module] = await loadDescribed(['scripts/forms/form-schemas.ts']);
  const { kinds, tenantKinds, parts } = await (
    module as { readonly createFormSchemas: typeof createFormSchemas }
  ).createFormSchemas();
  return `// \`npm run options\` writes this file from the declarations of the kinds, and from scripts/forms/form-looks.ts.
import type { DeclaredKinds } from './form-schema.ts';

/** The schemas of all kinds of resources. */
export const declaredKinds: DeclaredKinds = {
  kinds: ${JSON.stringify(kinds)},
  tenantKinds: ${JSON.stringify(tenantKinds)},
  parts: {
${Object.entries(parts)
  .map(([name, schema]) => `    ${JSON.stringify(name)}: ${JSON.stringify(schema)},`)
  .join('\n')}
  },
};
`;
}
