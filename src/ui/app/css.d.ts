// The bundler turns an imported style sheet into part of the page's CSS.
declare module "*.css";
