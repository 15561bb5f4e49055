/** The rules about the tree as a whole: its folders, the page that documents them, and the permits of modules.ts. */
import { folders, permits } from './modules.ts';
import type { Source } from './source.ts';

/** The diagram of the page has all folders in their order, and each folder and file that the page names exists. */
export function architectureRule(page: string, paths: readonly string[]): readonly string[] {
  const [, diagram = '', text = ''] = / name=folders\n([^]*?)```([^]*)/.exec(page) ?? [];
  const names = diagram.split(/\s+/);
  let place = 0;
  const lacking = folders.filter((folder) => {
    const found = folder === '.' ? place : names.indexOf(`${folder.slice(folder.indexOf('/') + 1)}/`, place);
    place = Math.max(place, found);
    return found < 0;
  });
  const named = Array.from(text.matchAll(/`([\w/-]+(?:\/|\.ts))`/g), ([, name = '']) => name);
  const gone = named.filter((name) => name !== 'test/' && !paths.some((path) => path.includes(`/${name}`)));
  return [
    ...lacking.map((folder) => `the diagram lacks ${folder}, or has it too early`),
    ...gone.map((name) => `there is no ${name}`),
  ];
}

/** Every permit is used. */
export function permitRule(sources: readonly Source[]): readonly string[] {
  return permits
    .filter(
      ({ name, files }) =>
        !sources.some(
          ({ path, uses }) => files.test(path.slice('src/'.length)) && uses.some((use) => name.test(use.name ?? '')),
        ),
    )
    .map(({ name, files }) => `${String(files)} may use ${String(name)} and does not`);
}
