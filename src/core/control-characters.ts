/** Characters that a terminal interprets instead of displaying. They must be escaped before user-supplied text is printed. */

/** C0 controls except tab and line feed, DEL, C1 controls, line and paragraph separators, and bidirectional overrides and isolates. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: the pattern exists to find control characters
const controls = /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u2028-\u202e\u2066-\u2069]/g;

/** Whether the text contains a character that {@link escapeControls} replaces. */
export function hasControls(text: string): boolean {
  return text.search(controls) >= 0;
}

/** Replaces each control character with an escape such as `\u001b`. Escaping `JSON.stringify` output yields equivalent JSON. */
export function escapeControls(text: string): string {
  return text.replace(controls, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`);
}
