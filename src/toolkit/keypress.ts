/**
 * One Ctrl-C can arrive twice, because the terminal signals the whole process group, and `npm` and `npx` also forward the signal. A
 * second SIGINT within this time is such a duplicate.
 */
export const sameKeypressMs = 250;
