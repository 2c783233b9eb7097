/** The color theme follows the operating system until the user chooses one. */

const storageKey = 'kindred.theme';

export function applyStoredTheme(): void {
  const theme = localStorage.getItem(storageKey);
  if (theme !== null) document.documentElement.dataset['theme'] = theme;
}

export function toggleTheme(): void {
  const systemTheme = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light';
  const theme = document.documentElement.dataset['theme'] ?? systemTheme;
  localStorage.setItem(storageKey, theme === 'dark' ? 'light' : 'dark');
  applyStoredTheme();
}
