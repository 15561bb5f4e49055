/**
 * What a gate needs of the machine, so that other gates do not disturb it.
 *
 * - `all cores`: it runs on all of them, so no other test runs beside it.
 * - `internet`: a core, and the network of the machine, where it also listens on loopback.
 * - `loopback`: a core, and a loopback interface where no other node listens.
 * - `core`: only a core.
 * - `background`: it mostly computes, so it runs with a lower priority beside gates that have a core and mostly wait.
 * - `spare time`: nothing in it depends on real time, so it runs with the lowest priority while the others wait.
 */
export type Need = 'all cores' | 'internet' | 'loopback' | 'core' | 'background' | 'spare time';

/** A command that must succeed. */
export interface Gate {
  /** It is unique, such as `lint` or `servers/bridge-kafka`. A resumed run knows the gate by it. */
  readonly name: string;
  readonly command: string;
  readonly needs: Need;
  readonly limitSeconds: number;
  /** The command writes its own counts to TEST_COUNTS. */
  readonly counts?: boolean;
}

/** Gates that run side by side. The next stage begins when all of them have ended. */
export interface Stage {
  /** Among those that may start, the earlier one does. */
  readonly gates: readonly Gate[];
  /** The first gate that fails ends the whole run. Later stages need its builds, so every part and every resumed run has it. */
  readonly isPrecondition?: boolean;
}

/** How many tests of a gate had each result. A gate without tests counts as one. */
export interface Counts {
  readonly passed: number;
  readonly failed: number;
  readonly skipped: number;
}

/** Which gates of a run are wanted. */
export interface Choice {
  /** `servers` also chooses `servers/java`. Without names, all gates are chosen. */
  readonly names: readonly string[];
  /** `2/4` is the second of four parts, which share the gates that are no precondition. */
  readonly part: string;
}

/** The stages with only the chosen gates. Throws for a name or a part that means nothing. */
export function chooseGates(stages: readonly Stage[], { names, part }: Choice): Stage[] {
  const [, index = 0, parts = 0] = /^(\d+)\/(\d+)$/.exec(part)?.map(Number) ?? [];
  if (index < 1 || index > parts) throw new Error(`--part takes a share such as 1/4, not ${part}`);
  const all = stages.flatMap(({ gates }) => gates);
  const unknown = names.find((name) => !all.some((gate) => isCalled(gate, name)));
  if (unknown !== undefined) throw new Error(`this run has no gate ${unknown}; --list prints its gates`);
  const isNamed = (gate: Gate): boolean => names.length === 0 || names.some((name) => isCalled(gate, name));
  // Neighbours in the list take about equally long, so dealing them out in turn gives even parts.
  return stages.map((stage) => ({
    ...stage,
    gates: stage.gates.filter(isNamed).filter((_, at) => stage.isPrecondition === true || at % parts === index - 1),
  }));
}

function isCalled(gate: Gate, name: string): boolean {
  return `${gate.name}/`.startsWith(`${name}/`);
}
