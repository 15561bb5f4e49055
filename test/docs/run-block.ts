import { transform } from 'esbuild';

/** Runs a block of TypeScript in this process. `given` replaces its imports and what it only declares. Resolves with the value of `result`. */
export async function runBlock<T>(text: string, given: Readonly<Record<string, unknown>>, result: string): Promise<T> {
  const { code } = await transform(text.replaceAll(/^import .*$|^export /gm, ''), { loader: 'ts' });
  const source = `export default async ({ ${Object.keys(given).join()} }) => { ${code}; return ${result}; };`;
  const module: { default(names: typeof given): Promise<T> } = await import(
    `data:text/javascript,${encodeURIComponent(source)}`
  );
  return module.default(given);
}
