export * from "./basics";
export * from "./chart";
export * from "./dialog";
export * from "./links";
export * from "./page";
export * from "./states";
export * from "./table";
export * from "./toast";
