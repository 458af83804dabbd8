//! Reads the [handshake](crate#terms) from an ELF file, and checks that the dynamic loader can load the file
//! safely.
//!
//! The dynamic loader doesn't validate files. Given a truncated one, the process dies of SIGBUS as soon as it
//! touches a page beyond the end. So we first check that everything the loader will read lies inside the
//! file.

mod contents;

use std::{env::consts::ARCH, ops::Range};

use object::{
    NativeEndian, ReadRef, SectionIndex,
    elf::{self, DynamicTag},
    read::elf::{Dyn as _, FileHeader as _, ProgramHeader as _, SectionHeader as _},
};

use super::{
    GlibcVersion, RejectReason,
    error::damaged,
    library::{PluginLibrary, check_inside, read_failed},
};

// `cluster-host` runs on 64-bit machines only.
type Header = elf::FileHeader64<NativeEndian>;
type Segment = elf::ProgramHeader64<NativeEndian>;
type Section = elf::SectionHeader64<NativeEndian>;
type Sections<'d, R> = object::read::elf::SectionTable<'d, Header, R>;
const ENDIAN: NativeEndian = NativeEndian;

/// An ELF file whose header tables are known to lie inside it.
struct Image<'d, R: ReadRef<'d>> {
    data: R,
    bytes: u64,
    header: &'d Header,
    segments: &'d [Segment],
    sections: Sections<'d, R>,
    dynamic: Vec<(DynamicTag, u64)>,
    /// The section with the strings that `dynamic` refers to.
    dynamic_strings: SectionIndex,
}

/// Reads and checks a plugin file.
pub(super) fn read<'d, R: ReadRef<'d>>(data: R) -> Result<PluginLibrary, RejectReason> {
    check_ident(data)?;
    let image = Image::parse(data)?;
    image.check_segments()?;
    image.check_sections()?;
    image.check_type()?;
    image.check_dynamic()?;

    let (symbol, address) = image.plugin_symbol()?;
    if image.has_text_relocations() {
        return Err(RejectReason::TextRelocations);
    }

    Ok(PluginLibrary {
        handshake: image.handshake(address)?,
        symbol,
        glibc_needed: image.glibc_needed()?,
        libraries: image.libraries()?,
    })
}

/// Returns the newest `GLIBC_x.y` that a C library defines.
pub(super) fn newest_glibc_defined<'d, R: ReadRef<'d>>(data: R) -> Option<GlibcVersion> {
    let image = Image::parse(data).ok()?;
    let (versions, strings) = image.sections.gnu_verdef(ENDIAN, data).ok()??;
    let strings = image.sections.strings(ENDIAN, data, strings).ok()?;
    let mut newest = None;
    for definition in versions {
        let (_, mut names) = definition.ok()?;
        if let Some(name) = names.next().ok()? {
            newest = newest.max(GlibcVersion::parse(name.name(ENDIAN, strings).ok()?));
        }
    }
    newest
}

/// Checks the identification bytes, which mean the same in every ELF file.
fn check_ident<'d, R: ReadRef<'d>>(data: R) -> Result<(), RejectReason> {
    const IDENT_BYTES: u64 = 16;
    let bytes = data.len().map_err(read_failed)?;
    let start = data.read_bytes_at(0, bytes.min(IDENT_BYTES)).map_err(read_failed)?;
    if start.is_empty() {
        return Err(RejectReason::Empty);
    }
    if !start.starts_with(&elf::ELFMAG) {
        let text = String::from_utf8_lossy(start);
        return Err(RejectReason::UnknownFormat(text.into_owned()));
    }

    // `EI_CLASS` and `EI_DATA`.
    let (Some(class), Some(order)) = (start.get(4), start.get(5)) else {
        // The file is shorter than that, so this fails.
        return check_inside("the ELF header", 0, IDENT_BYTES, bytes);
    };
    match elf::FileClass(*class) {
        elf::ELFCLASS64 => {}
        elf::ELFCLASS32 => return Err(RejectReason::OtherTarget("32 bits".to_owned())),
        _ => return Err(damaged(format!("the class {class} does not exist"))),
    }

    let is_big_endian = match elf::DataEncoding(*order) {
        elf::ELFDATA2LSB => false,
        elf::ELFDATA2MSB => true,
        _ => return Err(damaged(format!("the byte order {order} does not exist"))),
    };
    if is_big_endian != cfg!(target_endian = "big") {
        return Err(RejectReason::OtherTarget("the other byte order".to_owned()));
    }

    check_inside("the ELF header", 0, size_of::<Header>() as u64, bytes)
}

impl<'d, R: ReadRef<'d>> Image<'d, R> {
    fn parse(data: R) -> Result<Self, RejectReason> {
        let header = Header::parse(data).map_err(damaged)?;

        let bytes = data.len().map_err(read_failed)?;
        let theirs = machine_name(header.e_machine(ENDIAN));
        if theirs != ARCH {
            return Err(RejectReason::OtherTarget(theirs));
        }

        // `object` would reject these too, but without saying that the file is cut off.
        let segments_bytes = u64::from(header.e_phnum(ENDIAN)) * size_of::<Segment>() as u64;
        check_inside("the program header table", header.e_phoff(ENDIAN), segments_bytes, bytes)?;
        let sections_bytes = u64::from(header.e_shnum(ENDIAN)) * size_of::<Section>() as u64;
        check_inside("the section header table", header.e_shoff(ENDIAN), sections_bytes, bytes)?;

        let segments = header.program_headers(ENDIAN, data).map_err(damaged)?;
        let sections = header.sections(ENDIAN, data).map_err(damaged)?;
        if sections.is_empty() {
            return Err(damaged("there are no section headers"));
        }

        // A missing table is reported by `check_dynamic`.
        let table = sections.dynamic(ENDIAN, data).map_err(damaged)?;
        let (entries, dynamic_strings) = table.unwrap_or((&[], SectionIndex(0)));
        let dynamic = entries
            .iter()
            .map(|entry| (entry.d_tag(ENDIAN), entry.val(ENDIAN)))
            .take_while(|(tag, _)| *tag != elf::DT_NULL)
            .collect();
        Ok(Self { data, bytes, header, segments, sections, dynamic, dynamic_strings })
    }

    /// Checks that the mapped segments are inside the file.
    fn check_segments(&self) -> Result<(), RejectReason> {
        for segment in self.segments {
            let (start, size) = segment.file_range(ENDIAN);
            check_inside("a segment", start, size, self.bytes)?;
            let memory = segment.p_memsz(ENDIAN);
            let is_loaded = segment.p_type(ENDIAN) == elf::PT_LOAD;
            if is_loaded && (memory < size || segment.p_vaddr(ENDIAN).checked_add(memory).is_none()) {
                return Err(damaged("a segment has an impossible size"));
            }
        }
        Ok(())
    }

    /// Checks that the sections lie inside the file. The last one sits at the very end, so this catches any
    /// truncation.
    fn check_sections(&self) -> Result<(), RejectReason> {
        for section in self.sections.iter() {
            if let Some((start, size)) = section.file_range(ENDIAN) {
                check_inside("a section", start, size, self.bytes)?;
            }
        }
        Ok(())
    }

    fn check_type(&self) -> Result<(), RejectReason> {
        // A position-independent executable has the same type as a library, and only this flag tells them
        // apart.
        let is_executable = self.dynamic(elf::DT_FLAGS_1).is_some_and(|flags| flags & elf::DF_1_PIE.0 != 0);
        let kind = match self.header.e_type(ENDIAN) {
            elf::ET_DYN if !is_executable => return Ok(()),
            elf::ET_DYN | elf::ET_EXEC => "an executable",
            elf::ET_REL => "an object file",
            elf::ET_CORE => "a core dump",
            _ => "an ELF file of an unknown type",
        };
        Err(RejectReason::NotLibrary(kind))
    }

    /// Checks that the dynamic loader's tables lie inside the mapped segments.
    fn check_dynamic(&self) -> Result<(), RejectReason> {
        // The loader finds the table through the segment, and we read it through the section, so they must be
        // the same one.
        let segment = self.segments.iter().find(|segment| segment.p_type(ENDIAN) == elf::PT_DYNAMIC);
        let start = segment.map(|segment| segment.p_offset(ENDIAN));
        let section = self.sections.iter().find(|section| section.sh_type(ENDIAN) == elf::SHT_DYNAMIC);
        if start.is_none() || start != section.map(|section| section.sh_offset(ENDIAN)) {
            return Err(damaged("there is no dynamic table, or there are two"));
        }

        // Where the size isn't recorded, at least the first byte must exist.
        let size = |tag| self.dynamic(tag).unwrap_or(1);
        for (tag, size) in [
            (elf::DT_STRTAB, size(elf::DT_STRSZ)),
            (elf::DT_SYMTAB, size(elf::DT_SYMENT)),
            (elf::DT_RELA, size(elf::DT_RELASZ)),
            (elf::DT_REL, size(elf::DT_RELSZ)),
            (elf::DT_RELR, size(elf::DT_RELRSZ)),
            (elf::DT_JMPREL, size(elf::DT_PLTRELSZ)),
            (elf::DT_INIT_ARRAY, size(elf::DT_INIT_ARRAYSZ)),
            (elf::DT_FINI_ARRAY, size(elf::DT_FINI_ARRAYSZ)),
            (elf::DT_GNU_HASH, 1),
            (elf::DT_HASH, 1),
            (elf::DT_VERSYM, 1),
            (elf::DT_VERNEED, 1),
            (elf::DT_VERDEF, 1),
        ] {
            let Some(address) = self.dynamic(tag) else {
                continue;
            };
            if self.file_range(address, size).is_none() {
                return Err(damaged(format!("the dynamic table {tag:?} is outside of the file")));
            }
        }
        Ok(())
    }

    fn dynamic(&self, tag: DynamicTag) -> Option<u64> {
        self.dynamic.iter().find(|(other, _)| *other == tag).map(|(_, value)| *value)
    }

    /// Returns where in the file the bytes at a virtual address are.
    fn file_range(&self, address: u64, size: u64) -> Option<Range<u64>> {
        self.segments.iter().find_map(|segment| {
            if segment.p_type(ENDIAN) != elf::PT_LOAD {
                return None;
            }
            let (start, file_bytes) = segment.file_range(ENDIAN);
            let offset = address.checked_sub(segment.p_vaddr(ENDIAN))?;
            if offset.checked_add(size)? > file_bytes {
                return None;
            }
            let start = start.checked_add(offset)?;
            Some(start..start.checked_add(size)?)
        })
    }
}

/// Returns a processor's name as [`ARCH`] spells it.
fn machine_name(machine: elf::Machine) -> String {
    let name = match machine {
        elf::EM_X86_64 => "x86_64",
        elf::EM_AARCH64 => "aarch64",
        elf::EM_LOONGARCH => "loongarch64",
        elf::EM_RISCV => "riscv64",
        elf::EM_PPC64 => "powerpc64",
        elf::EM_S390 => "s390x",
        elf::Machine(other) => return format!("processor {other}"),
    };
    name.to_owned()
}
