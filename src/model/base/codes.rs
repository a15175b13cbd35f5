//! Declares an enum whose variants have stable names, which the API sends and users type.

#[macro_export]
macro_rules! codes {
    ($(#[$doc:meta])* enum $type:ident { $($(#[$variant_doc:meta])* $code:ident = $name:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $type {
            $($(#[$variant_doc])* $code,)+
        }

        impl $type {
            pub const ALL: &[Self] = &[$(Self::$code,)+];

            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$code => $name,)+
                }
            }

            pub fn named(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|code| code.name() == name)
            }
        }
    };
}
