/** A plugin of Mocha. What nodes write to standard error is held back, and printed only if the test fails. */
import Mocha from 'mocha';

/** How the default logger of a node begins a line. */
const ofNode = /^scalebus \S+: /;
const write = process.stderr.write.bind(process.stderr);
let held: string[] = [];

process.stderr.write = (...args: readonly unknown[]): boolean => {
  const [text] = args;
  if (typeof text !== 'string' || !ofNode.test(text)) return Reflect.apply(write, undefined, args) as boolean;
  held.push(text);
  return true;
};

// No hook learns of every failure: one of another hook, or an uncaught error, is told only to the runner.
const { prototype } = Mocha.Runner;
const run: typeof prototype.run = Reflect.get(prototype, 'run');
prototype.run = function runAndWatch(this: Mocha.Runner, ...args) {
  this.on(Mocha.Runner.constants.EVENT_TEST_FAIL, (test) => {
    if (held.length > 0) write(`\nnodes wrote this during "${test.fullTitle()}":\n${held.join('')}`);
    held = [];
  });
  return run.apply(this, args);
};

/** Forgets the lines of a test that passed, after its own hooks have run. */
export const mochaHooks: Mocha.RootHookObject = {
  afterEach() {
    held = [];
  },
};
