//! Connects a document's typed fields with its [extensions](tributary_job::extensions).

/// Lists the typed fields of a document that are published as extensions, as `"name" => field`. An optional field
/// of each column, listed as `"name" => field in columns`, is published as a map from the columns' names.
macro_rules! extension_fields {
    (
        $document:ty { $($name:literal => $($field:ident).+),* $(,)? }
        $(, $map_name:literal => $column_field:ident in $($columns:ident).+)*
    ) => {
        impl $document {
            /// Moves the fields that are published as extensions into `extensions`.
            ///
            /// # Errors
            /// If one cannot be written as JSON.
            pub fn fold_extensions(&mut self) -> Result<(), tributary_job::extensions::ExtensionError> {
                $(self.extensions.put($name, std::mem::take(&mut self.$($field).+))?;)*
                $(self.extensions.put_by_column($map_name, &mut self.$($columns).+, |column| &mut column.$column_field)?;)*
                Ok(())
            }

            /// Checks the extensions, and moves the known ones into their fields.
            pub(crate) fn unfold_extensions(&mut self) -> Result<(), tributary_job::extensions::ExtensionError> {
                self.extensions.check(&self.critical, &[$($name,)* $($map_name,)*])?;
                $(if let Some(value) = self.extensions.take($name)? {
                    self.$($field).+ = value;
                })*
                $(self.extensions.take_by_column($map_name, &mut self.$($columns).+, |column| &mut column.$column_field)?;)*
                Ok(())
            }
        }
    };
}
pub(crate) use extension_fields;
