/** Rejects extra arguments, which JavaScript would otherwise ignore silently. */
export { checkArgumentCount } from '@quorate/client/internal';
