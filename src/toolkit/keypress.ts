/**
 * One Ctrl-C can arrive twice, because the terminal signals the whole process group, and `npm` and `npx` also forward the signal. A
 * second SIGINT that arrives within this time is ignored.
 */
export const sameKeypressMs = 250;
