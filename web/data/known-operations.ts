// `npm run operations` writes this file from the `operations.ts` files.
import type { operations as consoleList } from '../../src/console/operations.ts';
import type { operations as bridgesList } from '../../src/features/bridges/operations.ts';
import type { operations as brokerList } from '../../src/features/broker/operations.ts';
import type { operations as devicesList } from '../../src/features/devices/operations.ts';
import type { operations as edgeList } from '../../src/features/edge/operations.ts';
import type { operations as filesList } from '../../src/features/files/operations.ts';
import type { operations as historyList } from '../../src/features/history/operations.ts';
import type { operations as jobsList } from '../../src/features/jobs/operations.ts';
import type { operations as objectsList } from '../../src/features/objects/operations.ts';
import type { operations as operationsList } from '../../src/features/operations/operations.ts';
import type { operations as rolloutsList } from '../../src/features/rollouts/operations.ts';
import type { operations as rulesList } from '../../src/features/rules/operations.ts';
import type { operations as workersList } from '../../src/features/workers/operations.ts';
import type { operations as nodeList } from '../../src/node/operations.ts';
import type { operations as registryList } from '../../src/state/registry/operations.ts';
import type { operations as resourcesList } from '../../src/state/resources/operations.ts';
import type { operations as streamsList } from '../../src/state/streams/operations.ts';

/** Every operation and command, with its types. */
export type KnownOperation =
  | (typeof consoleList)[number]
  | (typeof bridgesList)[number]
  | (typeof brokerList)[number]
  | (typeof devicesList)[number]
  | (typeof edgeList)[number]
  | (typeof filesList)[number]
  | (typeof historyList)[number]
  | (typeof jobsList)[number]
  | (typeof objectsList)[number]
  | (typeof operationsList)[number]
  | (typeof rolloutsList)[number]
  | (typeof rulesList)[number]
  | (typeof workersList)[number]
  | (typeof nodeList)[number]
  | (typeof registryList)[number]
  | (typeof resourcesList)[number]
  | (typeof streamsList)[number];
