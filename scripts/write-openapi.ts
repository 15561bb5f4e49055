/** `npm run openapi`: writes the schemas of the console's answers from their types. */
import { writeFileSync } from 'node:fs';
import { answerFile, createAnswerFile } from './api/answer-file.js';

writeFileSync(answerFile, createAnswerFile());
