/** The rules process: a node that keeps the registry and runs the rules. Run it alone with `node -C scalebus-source examples/demo/rules.ts`. */
import { readFile } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { createNode, startRules } from 'scalebus';
import { dataOf, label, report, serveRate, stopOnSignal } from './process.ts';

const node = createNode({ name: 'rules', label, registry: true, ...dataOf('rules') });
await node.start();
serveRate(node, '/alarm/**');
await startRules(node, [fileURLToPath(new URL('rules/boiler.yaml', import.meta.url))]);

// As resources, the rules can be edited in the console. After a restart the registry still has them, with those edits.
if ((await node.resources.get('rule')).length === 0) {
  const rules = await readFile(new URL('rules/climate.yaml', import.meta.url), 'utf8');
  await node.resources.apply([
    { file: 'climate.yaml', text: rules.replaceAll(/^name: .*/gm, 'kind: rule\n$&\nnodes: [rules]') },
  ]);
}

report({ kind: 'ready', name: node.name });
stopOnSignal(node);
