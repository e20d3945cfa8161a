//! `descriptor.proto`, which defines descriptors and the standard options.
//!
//! The library has the one of `protoc` 25. [`ADDED`] has what later versions add or renumber.

use std::sync::LazyLock;

use prost_reflect::{
    DescriptorPool,
    prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto},
};
use protox::file::File;

pub(super) const NAME: &str = "google/protobuf/descriptor.proto";

/// The `visibility` in the two kinds of options is ours: see `editions`. The library's file does not
/// say which options `protoc` keeps out of descriptors, so those are repeated.
const ADDED: &str = "
    syntax = 'proto2';
    enum Edition {
      EDITION_UNKNOWN = 0; EDITION_LEGACY = 900; EDITION_PROTO2 = 998; EDITION_PROTO3 = 999;
      EDITION_2023 = 1000; EDITION_2024 = 1001; EDITION_2026 = 1002; EDITION_UNSTABLE = 9999;
      EDITION_MAX = 2147483647;
    }
    enum SymbolVisibility { VISIBILITY_UNSET = 0; VISIBILITY_LOCAL = 1; VISIBILITY_EXPORT = 2; }
    message FileDescriptorProto { repeated string option_dependency = 15; }
    message DescriptorProto { optional SymbolVisibility visibility = 11; }
    message EnumDescriptorProto { optional SymbolVisibility visibility = 6; }
    message MessageOptions { optional SymbolVisibility visibility = 989; }
    message EnumOptions { optional SymbolVisibility visibility = 989; }
    message ExtensionRangeOptions {
      repeated Declaration declaration = 2 [retention = RETENTION_SOURCE];
      optional VerificationState verification = 3 [retention = RETENTION_SOURCE];
    }
    message FieldOptions {
      message FeatureSupport {
        optional Edition edition_introduced = 1; optional Edition edition_deprecated = 2;
        optional string deprecation_warning = 3; optional Edition edition_removed = 4;
        optional string removal_error = 5;
      }
      optional FeatureSupport feature_support = 22;
    }
    message EnumValueOptions { optional FieldOptions.FeatureSupport feature_support = 4; }
    message FeatureSet {
      enum Utf8Validation { UTF8_VALIDATION_UNKNOWN = 0; VERIFY = 2; NONE = 3; }
      enum EnforceNamingStyle {
        ENFORCE_NAMING_STYLE_UNKNOWN = 0; STYLE2024 = 1; STYLE_LEGACY = 2; STYLE2026 = 3;
      }
      message VisibilityFeature {
        enum DefaultSymbolVisibility {
          DEFAULT_SYMBOL_VISIBILITY_UNKNOWN = 0; EXPORT_ALL = 1; EXPORT_TOP_LEVEL = 2;
          LOCAL_ALL = 3; STRICT = 4;
        }
      }
      optional EnforceNamingStyle enforce_naming_style = 7 [retention = RETENTION_SOURCE];
      optional VisibilityFeature.DefaultSymbolVisibility default_symbol_visibility = 8
        [retention = RETENTION_SOURCE];
      extensions 1000 to 10000;
    }
";

/// A pool with only that file.
#[allow(clippy::expect_used, reason = "it is built from constants, and every test uses it")]
pub(super) fn pool() -> DescriptorPool {
    static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
        let mut pool = DescriptorPool::new();
        pool.add_file_descriptor_proto(file()).expect("descriptor.proto is valid");
        pool
    });
    POOL.clone()
}

/// The file as if it were parsed.
#[allow(clippy::expect_used, reason = "it is built from constants, and every test uses it")]
pub(super) fn file() -> FileDescriptorProto {
    let old = DescriptorPool::global().get_file_by_name(NAME).expect("the library has it");
    let mut file = old.file_descriptor_proto().clone();
    let added: FileDescriptorProto = File::from_source(NAME, ADDED).expect("it is valid").into();

    replace_enums(&mut file.enum_type, added.enum_type);
    for added in added.message_type {
        let message = file.message_type.iter_mut().find(|message| message.name == added.name);
        extend(message.expect("ADDED only extends messages"), added);
    }
    file
}

fn extend(message: &mut DescriptorProto, added: DescriptorProto) {
    message.field.retain(|old| added.field.iter().all(|new| new.name != old.name));
    message.field.extend(added.field);
    message.nested_type.extend(added.nested_type);
    replace_enums(&mut message.enum_type, added.enum_type);

    if !added.extension_range.is_empty() {
        message.extension_range = added.extension_range;
    }
}

fn replace_enums(all: &mut Vec<EnumDescriptorProto>, added: Vec<EnumDescriptorProto>) {
    all.retain(|old| added.iter().all(|new| new.name != old.name));
    all.extend(added);
}
