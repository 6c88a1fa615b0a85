/* The bundler imports a file with this suffix as text, for addStyles(). */
declare module "*.page.css" {
  const text: string;
  export default text;
}
