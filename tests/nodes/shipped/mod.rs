//! Are nodes safe when they start from the shipped files, or from the image's entry point?

mod deletions;
mod permissions;
mod replicas;
